package founding

import (
	"bytes"
	"os"
	"testing"

	"github.com/coordd/coordd/pkg/vfs"
)

func (s state) encode() []byte {
	data, err := vfs.EncodeState(s)
	if err != nil {
		panic(err) // the state consists of a few numbers and strings
	}
	return data
}

var decode = vfs.DecodeState[state]

// The file of a release is read, and written again without a change.
func TestReleasedFile(t *testing.T) {
	want, err := os.ReadFile("../../pkg/vfs/testdata/founding")
	if err != nil {
		t.Fatal(err)
	}
	v, err := vfs.DecodeState[state](want)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := vfs.EncodeState(v); !bytes.Equal(got, want) {
		t.Errorf("%q became %q: %v", want, got, err)
	}
}

package splitbrain

import (
	"bytes"
	"os"
	"testing"

	"github.com/coordd/coordd/pkg/vfs"
)

func (r record) encode() ([]byte, error) { return vfs.EncodeState(r) }

var decode = vfs.DecodeState[record]

// The file of a release is read, and written again without a change.
func TestReleasedFile(t *testing.T) {
	want, err := os.ReadFile("../../pkg/vfs/testdata/standing")
	if err != nil {
		t.Fatal(err)
	}
	v, err := vfs.DecodeState[record](want)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := vfs.EncodeState(v); !bytes.Equal(got, want) {
		t.Errorf("%q became %q: %v", want, got, err)
	}
}

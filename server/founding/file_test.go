package founding

import (
	"bytes"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/disk/statefile"
)

func (s state) encode() []byte {
	data, err := statefile.Encode(s)
	if err != nil {
		panic(err) // the state consists of a few numbers and strings
	}
	return data
}

var decode = statefile.Decode[state]

// The file of a release is read, and written again without a change.
func TestReleasedFile(t *testing.T) {
	want, err := os.ReadFile("../../internal/disk/statefile/testdata/founding")
	if err != nil {
		t.Fatal(err)
	}
	v, err := statefile.Decode[state](want)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := statefile.Encode(v); !bytes.Equal(got, want) {
		t.Errorf("%q became %q: %v", want, got, err)
	}
}

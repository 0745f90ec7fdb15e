package splitbrain

import (
	"bytes"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/disk/statefile"
)

func (r record) encode() ([]byte, error) { return statefile.Encode(r) }

var decode = statefile.Decode[record]

// The file of a release is read, and written again without a change.
func TestReleasedFile(t *testing.T) {
	want, err := os.ReadFile("../../disk/statefile/testdata/standing")
	if err != nil {
		t.Fatal(err)
	}
	v, err := statefile.Decode[record](want)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := statefile.Encode(v); !bytes.Equal(got, want) {
		t.Errorf("%q became %q: %v", want, got, err)
	}
}

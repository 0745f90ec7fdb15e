package splitbrain

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// No data file replaces that of a quarantined member, and only the leader's replaces that of another member.
func TestVouchRefusesWithoutComparing(t *testing.T) {
	for name, c := range map[string]struct {
		other  string // the disk of machine 2
		sender uint64
		want   string
	}{
		"quarantined":    {"successor", 2, "takes no part in the cluster"},
		"without leader": {"good", 0, "does not follow the sender"},
		"leads itself":   {"good", 1, "does not follow the sender"},
	} {
		synctest.Test(t, func(t *testing.T) {
			det, stop := run(t, simfs.NewMem(), "good", infoOf(2, c.other, "led"))
			defer stop()
			if err := det.Vouch(t.Context(), c.sender); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}

func TestConflictWithoutPeerInfoIsDamage(t *testing.T) {
	files := simfs.NewMem()
	must.OK(t, files.MkdirAll("/member"))
	must.OK(t, vfs.WriteState(files, filepath.Join("/member", recordFile), unchecked{Conflict: new(answer)}))
	if _, err := load(files, "/member"); err == nil || !strings.Contains(err.Error(), "does not describe the other") {
		t.Errorf("got %v", err)
	}
}

// unchecked is a record that may be invalid.
type unchecked record

func (unchecked) Check() error { return nil }

package recovery

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
)

// hold gives a member a held segment of this size, and returns its path.
func hold(t *testing.T, d datadir.Dir, size int) string {
	path := filepath.Join(d.WALDir(), "0000000000000000.held")
	must.OK(t, os.WriteFile(path, make([]byte, size), 0o600))
	return path
}

// After a refusal, the old cluster may run again, and its other members or its archive may need the held segments.
func TestRefusalKeepsHeldSegments(t *testing.T) {
	to := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "v"))
	from := stopped(t, founding(t, "m2").Self, 1, put(t, 2, "v"))
	held := hold(t, to, 1)
	for want, c := range map[string]Recovery{
		"can have a quorum again": {To: to, From: []datadir.Dir{from}},
		"needs an address":        {To: to, PeerURLs: []string{"invalid"}, Force: true},
		"clock":                   {To: to, Clock: "unknown", Force: true},
	} {
		if _, _, err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		must.Get(os.Stat(held))(t)
	}
}

// Without the marker, a start that lacks --secret-file would open the recovered data to everybody.
func TestRecoveredMemberStillNeedsItsSecret(t *testing.T) {
	for _, hadSecret := range []bool{false, true} {
		d := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "v"))
		marker := filepath.Join(d.Member(), "needs-secret")
		if hadSecret {
			must.OK(t, os.WriteFile(marker, nil, 0o600))
		}
		_, _, err := (&Recovery{To: d}).Run(t.Context())
		must.OK(t, err)
		if _, err := os.Stat(marker); (err == nil) != hadSecret {
			t.Errorf("the old member had a secret: %t; the marker of the new one: %v", hadSecret, err)
		}
	}
}

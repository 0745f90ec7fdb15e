package recovery

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/datadir"
)

// Not even Force chooses between members that have committed different entries.
func TestDiverged(t *testing.T) {
	m1, m2 := founding(t, "m1").Self, founding(t, "m2").Self
	for name, other := range map[string]datadir.Dir{
		"later term": stopped(t, m2, 2, put(t, 2, "a"), put(t, 3, "later")),
		"same term":  stopped(t, m2, 2, put(t, 2, "a"), put(t, 2, "later")),
		"shorter":    stopped(t, m2, 0, put(t, 3, "later")),
	} {
		c := Recovery{To: stopped(t, m1, 2, put(t, 2, "a"), put(t, 2, "precious")), From: []datadir.Dir{other}, Force: true}
		if _, _, err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "committed different entries") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestQuarantinedMemberIsNoQuorum(t *testing.T) {
	quarantined, record := stopped(t, founding(t, "m2").Self, 0), []byte(`{"floor":9}`)
	if err := os.WriteFile(filepath.Join(quarantined.Member(), "standing"), fmt.Appendf(nil, "%08x %s\n", crc32.ChecksumIEEE(record), record), 0o600); err != nil {
		t.Fatal(err)
	}
	c := Recovery{To: stopped(t, founding(t, "m1").Self, 1, put(t, 2, "a")), From: []datadir.Dir{quarantined}}
	if _, _, err := c.Run(t.Context()); err != nil {
		t.Error(err)
	}
}

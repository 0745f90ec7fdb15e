package etcddata

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/datadir"
)

// Nothing chooses between members that have committed different entries.
func TestDiverged(t *testing.T) {
	m1, m2 := founding(t, "m1").Self, founding(t, "m2").Self
	for name, other := range map[string]datadir.Dir{
		"later term": stopped(t, m2, 2, put(t, 2, "a"), put(t, 3, "later")),
		"same term":  stopped(t, m2, 2, put(t, 2, "a"), put(t, 2, "later")),
		"shorter":    stopped(t, m2, 0, put(t, 3, "later")),
	} {
		own := stopped(t, m1, 2, put(t, 2, "a"), put(t, 2, "precious"))
		if _, _, err := export(t, own, other); err == nil || !strings.Contains(err.Error(), "committed different entries") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

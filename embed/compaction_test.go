package embed

import (
	"testing"
	"time"

	"github.com/coordd/coordd/server/space"
)

func TestAutoCompactionPolicy(t *testing.T) {
	for _, tc := range []struct {
		mode, retention string
		want            space.Retention
	}{
		{"periodic", "0", space.Retention{}},
		{"periodic", "0s", space.Retention{}},
		{"periodic", "5", space.Retention{Period: 5 * time.Hour}},
		{"periodic", "90s", space.Retention{Period: 90 * time.Second}},
		{"revision", "0", space.Retention{}},
		{"revision", "1000", space.Retention{Revisions: 1000}},
	} {
		c := NewConfig()
		c.AutoCompactionMode, c.AutoCompactionRetention = tc.mode, tc.retention
		if got, err := c.autoCompaction(); err != nil || got != tc.want {
			t.Errorf("%s %s: %+v, %v", tc.mode, tc.retention, got, err)
		}
	}
}

package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
)

// The old data reach the revision of the restored member, wherever the directories are.
func TestInsteadOf(t *testing.T) {
	const revision = 1 << 55 // ahead of both clocks
	for _, to := range []string{"restored", "old", "new"} {
		t.Run(to, func(t *testing.T) {
			m1, m2 := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "a")), stopped(t, founding(t, "m2").Self, 1, put(t, 2, "a"), put(t, 2, "last"))
			c := Recovery{From: []datadir.Dir{m1, m2}, InsteadOf: stopped(t, 7, 0)}
			m, err := apply.Open(c.InsteadOf.Data(), apply.Options{})
			if err != nil {
				t.Fatal(err)
			}
			m.Members.SetVersion("3.7.0")
			err = m.KV.Raise(revision)
			m.Publish()
			if err := errors.Join(err, m.Commit(true), m.Close()); err != nil {
				t.Fatal(err)
			}
			switch to {
			case "restored":
				c.To.Root = c.InsteadOf.Root + "/."
			case "old":
				c.To, c.From = m1, c.From[1:]
			case "new":
				c.To.Root, c.To.WAL = filepath.Join(t.TempDir(), "data"), t.TempDir()
			}
			_, self, err := c.Run(t.Context())
			if err != nil || self.PeerURLs[0] != "http://127.0.0.1:1" || !strings.Contains(row(t, c.To), "last") {
				t.Fatalf("%+v, %v", self, err)
			}
			if _, err := os.Stat(c.To.Old()); (err == nil) != (to != "new") {
				t.Errorf("the replaced files: %v", err)
			}
			if m, err = apply.Open(c.To.Data(), apply.Options{}); err != nil {
				t.Fatal(err)
			}
			if m.KV.Revision() != revision || !m.Members.Successor() {
				t.Errorf("revision %d, successor %t", m.KV.Revision(), m.Members.Successor())
			}
			if err := errors.Join(m.Check(), m.Close()); err != nil {
				t.Error(err)
			}
		})
	}
}

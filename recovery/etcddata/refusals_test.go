package etcddata

import (
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
)

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

// Export refuses directories that are missing or mixed up.
func TestRefusedDirectories(t *testing.T) {
	m1 := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "a"))
	nowhere := datadir.Dir{Root: filepath.Join(t.TempDir(), "nowhere")}

	foreign := datadir.Dir{Root: t.TempDir()}
	n := founding(t, "m2")
	n.Cluster++
	must.OK(t, foreign.Make())
	must.OK(t, must.Get(foreign.Create(n, datadir.Options{}))(t).Close())

	for want, from := range map[string][]datadir.Dir{
		"at least one member":                  nil,
		"it has no WAL in":                     {m1, nowhere},
		"name only directories of one cluster": {m1, foreign},
	} {
		_, _, err := export(t, from...)
		wantRefusal(t, err, want)
	}
}

func TestEntriesMustContinueTheDataFile(t *testing.T) {
	d := stopped(t, founding(t, "m1").Self, 0)
	s := &source{dir: d.Root, file: must.Get(backend.Open(d.Data(), readOnly))(t)}
	late := put(t, 2, "a")
	late.Index = new(s.file.Position().Index + 2)
	wantRefusal(t, s.setEntries([]*raftpb.Entry{late}, 0), "the entries in between are missing")
	must.OK(t, s.close())
}

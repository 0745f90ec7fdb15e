package recovery

import (
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/wal"
)

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

// served returns a stopped member of another cluster that has served.
func served(t *testing.T) datadir.Dir {
	d := stopped(t, 7, 0)
	m := must.Get(apply.Open(d.Data(), apply.Options{}))(t)
	m.Members.SetVersion("3.7.0")
	m.Publish()
	must.OK(t, m.Commit(true), m.Close())
	return d
}

// A recovery refuses directories that are missing, too few or mixed up.
func TestRefusedDirectories(t *testing.T) {
	m1 := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "a"))
	mistake := served(t)
	nowhere := datadir.Dir{Root: filepath.Join(t.TempDir(), "nowhere")}

	foreign := datadir.Dir{Root: t.TempDir()}
	n := founding(t, "m2")
	n.Cluster++
	must.OK(t, foreign.Make())
	must.OK(t, must.Get(foreign.Create(n, datadir.Options{}))(t).Close())

	for want, c := range map[string]Recovery{
		"there is no member in":                  {},
		"it has no WAL in":                       {From: []datadir.Dir{m1, nowhere}},
		"name only directories of one cluster":   {From: []datadir.Dir{m1, foreign}},
		"cannot read the member of the restored": {From: []datadir.Dir{m1}, InsteadOf: nowhere},
		"at least 2 of its 3 members":            {From: []datadir.Dir{m1}, InsteadOf: mistake},
		"from before the restore with --from":    {To: mistake, InsteadOf: mistake},
	} {
		isNew := c.To.Root == ""
		if isNew {
			c.To.Root = filepath.Join(t.TempDir(), "data")
		}
		_, _, err := c.Run(t.Context())
		wantRefusal(t, err, want)
		if wal.Exists(vfs.OS(), c.To.WALDir()) == isNew {
			t.Errorf("%s: the refusal has changed %s", want, c.To.Root)
		}
	}
}

func TestExportNeedsADirectory(t *testing.T) {
	_, err := Export(t.Context(), nil, filepath.Join(t.TempDir(), "db"))
	wantRefusal(t, err, "at least one member")
}

func TestEntriesMustContinueTheDataFile(t *testing.T) {
	d := stopped(t, founding(t, "m1").Self, 0)
	s := &source{dir: d.Root, file: must.Get(backend.Open(d.Data(), readOnly))(t)}
	late := put(t, 2, "a")
	late.Index = new(s.file.Position().Index + 2)
	wantRefusal(t, s.setEntries([]*raftpb.Entry{late}, 0), "the entries in between are missing")
	must.OK(t, s.close())
}

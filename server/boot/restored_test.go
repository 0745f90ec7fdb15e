package boot

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testlayout"
	"github.com/coordd/coordd/pkg/vfs"
)

// A start ends after it has created its data file from restored data, and before it has a WAL.
func TestInterruptedStartKeepsRestoredData(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}
	// These are the files that release 0.9.0 has restored for --join.
	must.OK(t, d.Make())
	m := must.Get(apply.Open(d.Data(), apply.Options{}))(t)
	must.OK(t, errors.Join(m.Commit(true), m.Close()))
	must.OK(t, vfs.WriteState(d.FS, filepath.Join(d.Member(), layout.Seed), restored.Seed{Name: "state", Successor: true}))
	original := must.Get(os.ReadFile(d.Data()))(t)
	if _, err := choose(Config{Dir: d}); err == nil {
		t.Error("a member without --join accepts the data")
	}
	for range 2 {
		var n datadir.New
		seed := must.Get(choose(Config{Dir: d, Join: []string{"a:1"}, Expect: 1}))(t).Seed
		if _, err := os.Stat(d.Data()); err != nil {
			t.Fatalf("while the member waits for the others, an earlier release would start empty: %v", err)
		}
		must.OK(t, plant(d, seed, &n))
		must.OK(t, n.Fill(d.Data()))
		testlayout.Check(t, d)
		if got := must.Get(os.ReadFile(d.Data()))(t); !n.Successor || string(got) != string(original) {
			t.Fatalf("the member begins with other data: %+v", n)
		}
		must.OK(t, os.WriteFile(d.Data(), []byte("changed by the founding"), 0o600))
	}
	must.OK(t, dropSeed(d))
	if seed := must.Get(Inspect(d))(t).Seed; seed.Name != "" || len(must.Get(os.ReadDir(d.Snap()))(t)) != 1 {
		t.Errorf("the seed %+v or its data remain", seed)
	}
}

package releases

import (
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// rebuiltFolder has the answers and the data directories of three members. The first member has been rebuilt, and the
// others have not joined it yet.
type rebuiltFolder struct {
	// started is set if the rebuilt member has served, and rejoin has prepared the second member.
	started bool
	*folder
}

// rebuiltAnswers are the answers of the release that has rebuilt the member.
type rebuiltAnswers struct {
	// State has the contents after the rebuild, and the last revision that a member has served.
	State archivedState
	// Kept is the result of valuesOf before the rebuild.
	Kept []string
}

// write fills the folder by running a release. The members are killed, so the kept files have writes only in their WAL.
func (f *rebuiltFolder) write(t *testing.T, r *release) rebuiltAnswers {
	program, first := r.program(t), f.Members[0]
	for _, m := range f.Members {
		m.Use(program, "--backend-batch-interval=1h")
	}
	f.Start(t)
	awaitLevel(t, nil, r.level, f.Members...)
	c := f.Etcd(t, 0)
	fill(t, c)
	session := must.Get(concurrency.NewSession(c, concurrency.WithTTL(600)))(t)
	must.OK(t, concurrency.NewMutex(session, "lock").Lock(t.Context()))
	session.Orphan()
	run(t, program, "quota", "set", "key", "--keys=100", "--bytes=1GiB", "--endpoints", first.ClientURL)
	addUsers(t, c)
	must.Get(connect(t, nil, "root", first.ClientURL).Put(t.Context(), "only in the WAL", "v"))(t)
	a := rebuiltAnswers{State: stateOf(t, first), Kept: valuesOf(t, "root", first.ClientURL)}
	f.Kill()

	must.Get(f.command(program, first, "rebuild", "--on", first.Name))(t)
	if f.started {
		first.Restart(t)
		must.Get(f.command(program, f.Members[1], "rejoin"))(t)
		must.Get(connect(t, nil, "root", first.ClientURL).Put(t.Context(), "after the rebuild", "v"))(t)
		a.State = stateOf(t, first)
		first.Kill()
	} else {
		a.State.Contents = contentsOfCopy(t, first)
	}
	return a
}

// contentsOfCopy returns what a stopped member would serve, and leaves its directory unused. A rebuild ends the
// sessions, so that differs from the contents before it.
func contentsOfCopy(t *testing.T, m *cluster.Member) []string {
	original := m.Dir
	m.Dir = filepath.Join(t.TempDir(), "copy")
	run(t, "cp", "-a", original, m.Dir)
	m.Restart(t)
	state := stateOf(t, m)
	m.Kill()
	m.Dir = original
	return state.Contents
}

// storedRebuild returns a new folder in which the release has rebuilt a member. stage is "unused" or "started".
func (r *release) storedRebuild(t *testing.T, stage string) (*rebuiltFolder, rebuiltAnswers) {
	started := stage == "started"
	f, a := storedFolder(t, r.number+"-rebuilt-"+stage, func(f *folder) rebuiltAnswers {
		return (&rebuiltFolder{started, f}).write(t, r)
	})
	return &rebuiltFolder{started, f}, a
}

// The current release finishes a rebuild that an earlier one has begun, before or after the first start of its member.
func TestOldRebuilds(t *testing.T) {
	t.Parallel()
	for _, r := range since("0.8.0") {
		for _, stage := range []string{"unused", "started"} {
			t.Run(r.number+"/"+stage, func(t *testing.T) {
				f, want := r.storedRebuild(t, stage)
				f.serves(t, want.State)
				f.othersJoin(t, want.State)
				putAsRoot(t, f.Members[2], "after the upgrade")
				f.keepsOldFiles(t, want.Kept)
			})
		}
	}
}

// serves starts the rebuilt member. It must have the stored state, and remember the rebuild.
func (f *rebuiltFolder) serves(t *testing.T, want archivedState) {
	first := f.Members[0]
	if !f.started {
		// Only the receipt of the rebuild tells rejoin that this member is the one to start.
		_, err := f.command(cluster.Program(t), first, "rejoin")
		if err == nil || !strings.Contains(err.Error(), "has the rebuilt member") {
			t.Fatalf("rejoin at the rebuilt member: %v", err)
		}
	}
	first.Restart(t)
	got := stateOf(t, first)
	wantSame(t, got.Contents, want.Contents)
	// The revision jumps at the first start, and only then.
	if got.Revision < want.Revision || (got.Revision == want.Revision) != f.started {
		t.Errorf("revision %d follows %d", got.Revision, want.Revision)
	}
	if r := cluster.Run(t, limit, as("root", first.ClientURL, "doctor", "-w", "json")...); !strings.Contains(r.Stdout, `"rebuild-unfinished"`) {
		t.Errorf("doctor does not report the missing voters: %+v", r)
	}
}

// othersJoin completes the cluster. Without --force, rejoin needs the record of the data from which it was rebuilt.
func (f *rebuiltFolder) othersJoin(t *testing.T, want archivedState) {
	for i, m := range f.Members[1:] {
		if prepared := f.started && i == 0; !prepared {
			must.Get(f.command(cluster.Program(t), m, "rejoin"))(t)
		}
		m.Restart(t)
		wantSame(t, stateOf(t, m).Contents, want.Contents)
	}
}

// keepsOldFiles deletes all keys, and takes them from the files that the rebuild has kept.
func (f *rebuiltFolder) keepsOldFiles(t *testing.T, want []string) {
	first := f.Members[0]
	must.Get(connect(t, nil, "root", first.ClientURL).Delete(t.Context(), "", clientv3.WithPrefix()))(t)
	run(t, cluster.Program(t), as("root", first.ClientURL, "revert", "--all", "--include-leased", "--from-snapshot", keptFiles(t, first), "--yes")...)
	wantSame(t, valuesOf(t, "root", first.ClientURL), want)
}

// keptFiles returns the folder with the files that one rebuild or rejoin has set aside.
func keptFiles(t *testing.T, m *cluster.Member) string {
	t.Helper()
	kept := must.Get(filepath.Glob(filepath.Join(m.Dir, "member.before-*")))(t)
	if len(kept) != 1 {
		t.Fatalf("the kept files of %s are %q", m.Name, kept)
	}
	return kept[0]
}

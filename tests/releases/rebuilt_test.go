package releases

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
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
	started      bool
	dir, sockets string
	*cluster.Cluster
}

// rebuiltAnswers are the answers of the release that has rebuilt the member.
type rebuiltAnswers struct {
	// State is the last one that a member has served.
	State archivedState
	// Kept is the result of valuesOf before the rebuild.
	Kept []string
}

// command runs a command of a program with the settings of a member. The peer URLs are relative to the working
// directory.
func (f *rebuiltFolder) command(program string, m *cluster.Member, args ...string) (string, error) {
	return output(f.sockets, program, slices.Concat(args, []string{"--yes", "--"}, m.Args())...)
}

// write fills the folder by running a release. The members are killed, so the kept files have writes only in their WAL.
func (f *rebuiltFolder) write(t *testing.T, r *release) {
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
	}
	must.OK(t, os.WriteFile(filepath.Join(f.dir, answersFile), must.Get(json.Marshal(a))(t), 0o600))
}

// storedRebuild returns a new folder in which the release has rebuilt a member. stage is "unused" or "started".
func (r *release) storedRebuild(t *testing.T, stage string) (f *rebuiltFolder, a rebuiltAnswers) {
	f = &rebuiltFolder{started: stage == "started", dir: t.TempDir(), sockets: t.TempDir()}
	f.Cluster = cluster.PrepareWith(t, 3, storedIn(f.dir, f.sockets), often, "--bcrypt-cost=4")
	if name := r.number + "-rebuilt-" + stage; *rewrite {
		f.write(t, r)
		store(t, name, f.dir)
	} else {
		unpack(t, name, f.dir)
	}
	must.OK(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(f.dir, answersFile)))(t), &a))
	for _, m := range f.Members {
		m.Use(cluster.Program(t))
	}
	return f, a
}

// The current release finishes a rebuild that an earlier one has begun, before or after the first start of its member.
func TestOldRebuilds(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		if !r.rebuild {
			continue
		}
		for _, stage := range []string{"unused", "started"} {
			t.Run(r.number+"/"+stage, func(t *testing.T) {
				f, want := r.storedRebuild(t, stage)
				f.serves(t, want.State)
				f.othersJoin(t, want.State)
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
	kept := must.Get(filepath.Glob(filepath.Join(first.Dir, "member.before-*")))(t)
	if len(kept) != 1 {
		t.Fatalf("the kept files are %q", kept)
	}
	must.Get(connect(t, nil, "root", first.ClientURL).Delete(t.Context(), "", clientv3.WithPrefix()))(t)
	run(t, cluster.Program(t), as("root", first.ClientURL, "revert", "", "--prefix", "--from-snapshot", kept[0], "--yes")...)
	wantSame(t, valuesOf(t, "root", first.ClientURL), want)
}

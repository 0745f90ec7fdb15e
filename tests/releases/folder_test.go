package releases

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// folder has the data directories of three members, and the answers of the release that has written them.
type folder struct {
	dir, sockets string
	*cluster.Cluster
}

// storedFolder returns a new folder with the stored files of a name, and with members of the current release. With
// -rewrite, it first calls write to create the files and the answers.
func storedFolder[A any](t *testing.T, name string, write func(*folder) A) (f *folder, answers A) {
	f = &folder{dir: t.TempDir(), sockets: t.TempDir()}
	f.Cluster = cluster.PrepareWith(t, 3, storedIn(f.dir, f.sockets), often, "--bcrypt-cost=4")
	file := filepath.Join(f.dir, answersFile)
	if *rewrite {
		must.OK(t, os.WriteFile(file, must.Get(json.Marshal(write(f)))(t), 0o600))
		store(t, name, f.dir)
	} else {
		unpack(t, name, f.dir)
	}
	must.OK(t, json.Unmarshal(must.Get(os.ReadFile(file))(t), &answers))
	for _, m := range f.Members {
		m.Use(cluster.Program(t))
	}
	return f, answers
}

// command runs a command of a program with the settings of a member. The peer URLs are relative to the working
// directory.
func (f *folder) command(program string, m *cluster.Member, args ...string) (string, error) {
	return output(f.sockets, program, slices.Concat(args, []string{"--yes", "--"}, m.Args())...)
}

// startFilled starts the members with a release, and gives them the data of fill and the users of addUsers.
func (f *folder) startFilled(t *testing.T, r *release) {
	for _, m := range f.Members {
		m.Use(r.program(t))
	}
	f.Start(t)
	awaitLevel(t, nil, r.level, f.Members...)
	fill(t, f.Etcd(t, 0))
	addUsers(t, f.Etcd(t, 0))
	// A linearizable read shows that a member has all writes.
	for _, m := range f.Members {
		stateOf(t, m)
	}
}

// putAsRoot writes a key at a member.
func putAsRoot(t *testing.T, m *cluster.Member, key string) {
	t.Helper()
	must.Get(connect(t, nil, "root", m.ClientURL).Put(t.Context(), key, "v"))(t)
}

package releases

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// archiveKind describes an archive that a member has written in two runs.
type archiveKind struct {
	name string
	// firstKey and lastKey name the identity file of each run. They are empty without encryption.
	firstKey, lastKey string
}

var archiveKinds = []archiveKind{{"plain", "", ""}, {"encrypted", "key", "key"}, {"new-key", "old", "new"}}

// allKeys is the identity file with the keys of both runs.
const allKeys = "all-keys"

// archivedState is a state of a cluster, as the cluster itself has answered.
type archivedState struct {
	Revision int64
	Contents []string
}

// archiveAnswers describe an archive.
type archiveAnswers struct {
	First, Last archivedState // at the end of each run
	Periods     []period
}

// archiveFolder has an archive, the data directory of its only member, the identity files and the answers.
type archiveFolder struct {
	archiveKind
	dir    string
	member *cluster.Member
}

func (f *archiveFolder) url() string { return filepath.Join(f.dir, "archive") }

// writing returns the flags of a member that writes the archive for a key.
func (f *archiveFolder) writing(t *testing.T, key string) []string {
	flags := []string{"--backup-url", f.url(), "--backup-retention=0"} // stored archives are of any age
	if key == "" {
		return flags
	}
	id := must.Get(age.ParseX25519Identity(string(must.Get(os.ReadFile(filepath.Join(f.dir, key)))(t))))(t)
	return append(flags, "--backup-recipients", id.Recipient().String())
}

// command returns the arguments of a subcommand of backup that reads the archive with a key.
func (f *archiveFolder) command(name, key string, flags ...string) []string {
	args := append([]string{"backup", name, f.url(), "-w", "json"}, flags...)
	if f.lastKey == "" || key == "" {
		return args
	}
	return append(args, "--identity-file", filepath.Join(f.dir, key))
}

// stateOf returns the state of a running member.
func stateOf(t *testing.T, m *cluster.Member) archivedState {
	t.Helper()
	c := connect(t, nil, "root", m.ClientURL)
	return archivedState{must.Get(c.Get(t.Context(), "k"))(t).Header.Revision, append(contents(t, c, false), quotasOf(t, m, "root")...)}
}

// archivePut writes a key at a member, and waits until a program finds the new state in the archive.
func (f *archiveFolder) archivePut(t *testing.T, m *cluster.Member, program, key string) archivedState {
	t.Helper()
	must.Get(connect(t, nil, "root", m.ClientURL).Put(t.Context(), key, "v"))(t)
	state := stateOf(t, m)
	f.awaitRevision(t, program, state.Revision)
	return state
}

// awaitRevision waits until a program verifies the archive up to a revision.
func (f *archiveFolder) awaitRevision(t *testing.T, program string, revision int64) {
	t.Helper()
	cluster.Eventually(t, limit, func() error {
		r := cluster.RunCommand(t, limit, program, f.command("verify", allKeys, "--latest")...)
		if r.Code != 0 || verifiedRevision(t, r.Stdout) != revision {
			return fmt.Errorf("the archive lacks revision %d: %+v", revision, r)
		}
		return nil
	})
}

// write fills the folder by running a release. It takes a minute, after which the leader merges its logs.
func (f *archiveFolder) write(t *testing.T, r *release) {
	program := r.program(t)
	must.OK(t, os.Mkdir(f.url(), 0o700))
	f.writeKeys(t)
	m := f.member
	m.Use(program, f.writing(t, f.firstKey)...)
	m.Restart(t)
	awaitLog(t, m, "wrote a snapshot to the archive") // so that a restore replays all writes
	c := connect(t, nil, "", m.ClientURL)
	fill(t, c)
	run(t, program, "quota", "set", "key", "--keys=100", "--bytes=1GiB", "--endpoints", m.ClientURL)
	run(t, program, "put", "with a TTL", "v", "--ttl=1h", "--endpoints", m.ClientURL)
	addUsers(t, c)
	a := archiveAnswers{First: f.archivePut(t, m, program, "first run")}
	m.Stop()
	_, firstEnd := f.newestLog(t)

	m.Use(program, f.writing(t, f.lastKey)...)
	m.Restart(t)
	if f.lastKey != f.firstKey {
		awaitLog(t, m, "wrote a snapshot to the archive")
	}
	f.archivePut(t, m, program, "in a merged log")
	if f.lastKey == f.firstKey || r.number == "0.4.0" { // later releases merge no logs across a change of the key
		cluster.Eventually(t, 3*limit, func() error {
			if from, _ := f.newestLog(t); from >= firstEnd {
				return fmt.Errorf("the logs of both runs are not merged: the newest begins after %d", from)
			}
			return nil
		})
	}
	a.Last = f.archivePut(t, m, program, "in a single log")
	m.Stop()
	a.Periods = f.periods(t, program)
	must.OK(t, os.WriteFile(filepath.Join(f.dir, answersFile), must.Get(json.Marshal(a))(t), 0o600))
}

func (f *archiveFolder) writeKeys(t *testing.T) {
	if f.lastKey == "" {
		return
	}
	//lint:ignore SA1019 users of the earlier releases have such keys
	first, last := must.Get(age.GenerateX25519Identity())(t).String(), must.Get(age.GenerateX25519Identity())(t).String()
	for name, text := range map[string]string{f.firstKey: first, f.lastKey: last, allKeys: first + "\n" + last} {
		must.OK(t, os.WriteFile(filepath.Join(f.dir, name), []byte(text), 0o600))
	}
}

// newestLog returns the indexes in the name of the last log.
func (f *archiveFolder) newestLog(t *testing.T) (from, to int) {
	logs := must.Get(filepath.Glob(filepath.Join(f.url(), "*", "log", "0*")))(t)
	fields := strings.Split(filepath.Base(logs[len(logs)-1]), "-")
	return must.Get(strconv.Atoi(fields[2]))(t), must.Get(strconv.Atoi(fields[0]))(t)
}

// storedArchive returns a new folder with an archive of the release.
func (r *release) storedArchive(t *testing.T, kind archiveKind) (f *archiveFolder, a archiveAnswers) {
	f = &archiveFolder{archiveKind: kind, dir: t.TempDir()}
	f.member = cluster.PrepareWith(t, 1, storedIn(f.dir, t.TempDir()), often, "--bcrypt-cost=4").Members[0]
	if name := r.number + "-archive-" + kind.name; *rewrite {
		f.write(t, r)
		store(t, name, f.dir)
	} else {
		unpack(t, name, f.dir)
	}
	must.OK(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(f.dir, answersFile)))(t), &a))
	return f, a
}

package boot

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/wal"
)

// Each combination of files and flags matches exactly one row. In a pattern, a letter must be
// there, a dot must not, and a question mark may.
//
//	files: W WAL of coordd, E WAL of etcd, T record of a takeover, F mark of --force-new-cluster
//	flags: f --force-new-cluster, j --join, n --initial-cluster-state new
var plans = []struct {
	files, flags string
	want         Plan // the zero value for a refusal
}{
	{"....", ".j?", Plan{Action: form}},
	{"....", "..n", Plan{Action: found}},
	{"....", "...", Plan{Action: join}},
	{"...F", ".j?", Plan{Action: form, Force: forceRearm}},
	{"...F", "..n", Plan{Action: found, Force: forceRearm}},
	{"...F", "...", Plan{Action: join, Force: forceRearm}},
	{"...?", "f??", Plan{}},

	{"W?..", ".??", Plan{Action: reopen}},
	{"W?.F", ".??", Plan{Action: reopen, Force: forceRearm}},
	{"W?..", "f??", Plan{Action: reopen, Force: forceNow}},
	{"W?.F", "f??", Plan{Action: reopen, Force: forceIgnore}},

	{".E..", ".??", Plan{Action: takeOver}},
	{".E.F", ".??", Plan{Action: takeOver, Force: forceRearm}},
	{".E..", "f??", Plan{Action: takeOver, Force: forceNow}},
	{".E.F", "f??", Plan{Action: takeOver, Force: forceIgnore}},

	{"??T.", ".??", Plan{Action: takeOver}},
	{"??TF", ".??", Plan{Action: takeOver, Force: forceRearm}},
	{"??T.", "f??", Plan{Action: takeOver, Force: forceNow}},
	{"??TF", "f??", Plan{Action: takeOver, Force: forceIgnore}},
}

// subsets returns all ways to replace letters by dots.
func subsets(letters string) []string {
	if letters == "" {
		return []string{""}
	}
	var all []string
	for _, rest := range subsets(letters[1:]) {
		all = append(all, "."+rest, letters[:1]+rest)
	}
	return all
}

// withFiles returns the configuration of a data directory with the files of a pattern.
func withFiles(t *testing.T, files string, ownWALDir bool) Config {
	cfg := founder(t)
	if ownWALDir {
		cfg.Dir.WAL = filepath.Join(t.TempDir(), "wal")
	}
	d := cfg.Dir
	if strings.Contains(files, "W") {
		log, err := wal.Create(d.FS, d.WALDir(), wal.Metadata{MemberID: 1, ClusterID: 1}, wal.Options{SegmentBytes: 64 << 10, UnsafeNoSync: true})
		must.OK(t, err)
		must.OK(t, log.Close())
	}
	for letter, path := range map[string]string{
		"E": filepath.Join(d.WALDir(), "0000000000000000-0000000000000000.wal"),
		"T": filepath.Join(d.Member(), "takeover"),
		"F": filepath.Join(d.Member(), "forced-new-cluster"),
	} {
		if strings.Contains(files, letter) {
			must.OK(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)))
		}
	}
	return cfg
}

func TestEveryCombination(t *testing.T) {
	t.Parallel()
	for _, ownWALDir := range []bool{false, true} {
		for _, files := range subsets("WETF") {
			cfg := withFiles(t, files, ownWALDir)
			facts, err := Inspect(cfg.Dir)
			must.OK(t, err)
			for _, flags := range subsets("fjn") {
				var want []Plan
				for _, row := range plans {
					if ok, _ := filepath.Match(row.files+row.flags, files+flags); ok {
						want = append(want, row.want)
					}
				}
				cfg.ForceNewCluster, cfg.NewCluster, cfg.Join = flags[0] == 'f', flags[2] == 'n', nil
				if flags[1] == 'j' {
					cfg.Join = cfg.PeerURLs
				}
				if got, err := Choose(facts, cfg); len(want) != 1 || got != want[0] || (err != nil) != (got == Plan{}) {
					t.Errorf("files %s, flags %s, --wal-dir %t: got %v, %v; want %v", files, flags, ownWALDir, got, err, want)
				}
			}
		}
	}
}

// A seed and the mark of a restore count only if the start creates a member.
func TestPlanWithSeed(t *testing.T) {
	t.Parallel()
	data := restored.Seed{Name: "state"}
	added := restored.Seed{Rejoin: &restored.Rejoin{Added: true}}
	asks := restored.Seed{Rejoin: new(restored.Rejoin)}
	damage := errors.New("damaged")
	static := Config{NewCluster: true}
	joins := Config{NewCluster: true, Join: []string{"a:1"}}
	expects := Config{NewCluster: true, Join: joins.Join, Expect: 3}
	for i, c := range []struct {
		facts Facts
		cfg   Config
		want  Plan // the zero value for a refusal
	}{
		{Facts{Seed: data}, expects, Plan{Action: form, Seed: data}},
		{Facts{Seed: data}, joins, Plan{}},
		{Facts{Seed: data}, static, Plan{}},
		{Facts{Seed: added}, static, Plan{Action: join, Seed: added}},
		{Facts{Seed: added}, expects, Plan{Action: form, Seed: added}},
		{Facts{Seed: asks}, static, Plan{Action: form, Seed: asks}},
		{Facts{Seed: asks}, Config{}, Plan{Action: form, Seed: asks}},
		{Facts{Seed: asks}, Config{ForceNewCluster: true}, Plan{}},
		{Facts{SeedError: damage}, expects, Plan{}},
		{Facts{Restoring: true}, static, Plan{Action: found, DiscardRestore: true}},
		{Facts{Restoring: true, WAL: true}, static, Plan{Action: reopen}},
		{Facts{Restoring: true, AutoRejoin: true, SeedError: damage}, static, Plan{Action: reopen}},
		{Facts{EtcdWAL: true, Seed: data}, static, Plan{Action: takeOver}},
	} {
		if got, err := Choose(c.facts, c.cfg); got != c.want || (err != nil) != (got == Plan{}) {
			t.Errorf("row %d: got %+v, %v; want %+v", i, got, err, c.want)
		}
	}
}

// The command rejoin prepares the directory after the plan was chosen. The old plan would bootstrap a cluster.
func TestSeedAppearsBeforeTheLock(t *testing.T) {
	t.Parallel()
	cfg := founder(t)
	p := must.Get(choose(cfg))(t)
	seed := restored.Seed{Rejoin: &restored.Rejoin{Cluster: 1}}
	must.OK(t, cfg.Dir.Make(), vfs.WriteState(cfg.Dir.FS, filepath.Join(cfg.Dir.Member(), layout.Seed), seed))
	if _, err := Run(t.Context(), cfg, p); err == nil || !strings.Contains(err.Error(), "another process has changed") {
		t.Error(err)
	}
}

// A directory that cannot be read is never taken for an empty one.
func TestUnreadableDirectory(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"member", "member/wal"} {
		cfg := founder(t)
		path := filepath.Join(cfg.Dir.Root, name)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700))
		if err := os.Symlink(path, path); err != nil { // a loop, which not even root can read
			t.Skip(err)
		}
		if facts, err := Inspect(cfg.Dir); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: got %+v, %v", name, facts, err)
		}
	}
}

// Whichever read fails during a start, the start fails or opens the same member. The data file has
// nothing yet that would keep a new member from replacing it.
func TestFailedReadCreatesNoMember(t *testing.T) {
	t.Parallel()
	cfg, disk := founder(t), simfs.NewMem()
	cfg.Dir.FS = disk
	want := startOnce(t, cfg).Meta
	cfg.ClusterToken = "other" // a new member would get other ids
	for _, failure := range []error{syscall.EIO, syscall.EACCES} {
		for after, done := 0, false; !done; after++ {
			faults := new(simfs.Plan)
			hits := faults.Add(simfs.Fault{Op: simfs.OpList | simfs.OpStat | simfs.OpOpen | simfs.OpRead, After: after, Times: 1, Err: failure})
			cfg.Dir.FS = simfs.WithFaults(disk, faults)
			if s, err := start(t, cfg); err == nil {
				must.OK(t, s.Close())
			} else if hits() == 0 {
				t.Fatal(err)
			}
			done, cfg.Dir.FS = hits() == 0, disk
			if got := startOnce(t, cfg).Meta; got != want {
				t.Fatalf("%v after %d reads: the member is %+v, want %+v", failure, after, got, want)
			}
		}
	}
}

// Run refuses a plan that was chosen for other files, and releases the lock.
func TestOutdatedPlan(t *testing.T) {
	t.Parallel()
	cfg := founder(t)
	refused := func(p Plan) {
		t.Helper()
		if _, err := Run(t.Context(), cfg, p); err == nil || !strings.Contains(err.Error(), "another process has changed") {
			t.Fatalf("%v: %v", p, err)
		}
	}
	refused(Plan{Action: reopen})
	startOnce(t, cfg)
	refused(Plan{Action: found})
	startOnce(t, cfg)
}

func TestOwnID(t *testing.T) {
	t.Parallel()
	cfg := founder(t)
	if startOnce(t, cfg).OwnID {
		t.Error("an id from a list counts as made for the directory")
	}
	cfg = founder(t)
	cfg.Join, cfg.Expect = cfg.PeerURLs, 1
	cfg.Network = new(alone)
	for _, start := range []string{"first", "second"} {
		if !startOnce(t, cfg).OwnID {
			t.Errorf("at the %s start, an id from --join does not count as made for the directory", start)
		}
	}

	faults := new(simfs.Plan)
	cfg.Dir.FS = simfs.WithFaults(vfs.OS(), faults)
	faults.Add(simfs.Fault{Op: simfs.OpRead, Path: "founding", FlipBits: []int64{100}})
	if startOnce(t, cfg).OwnID {
		t.Error("a damaged file counts")
	}
	faults.Add(simfs.Fault{Op: simfs.OpOpen, Path: "founding", Err: syscall.EIO})
	if _, err := start(t, cfg); !errors.Is(err, syscall.EIO) {
		t.Errorf("with a file that cannot be read: %v", err)
	}
}

// alone is a network in which all addresses lead to this member.
type alone struct {
	ask.Network        // nil, since the member calls nothing else
	answering   func() // called when the member begins to answer others; may be nil
	found       func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error)
}

func (a *alone) Answer(found func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error)) func() error {
	if a.found = found; a.answering != nil {
		a.answering()
	}
	return func() error { return nil }
}

func (a *alone) Found(ctx context.Context, _ ask.Address, r *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	return a.found(ctx, r)
}

func (*alone) LastCaller() ([]string, time.Time) { return nil, time.Time{} }

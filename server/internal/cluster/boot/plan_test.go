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
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/test/must"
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
	{"....", ".j?", Plan{form, ""}},
	{"....", "..n", Plan{found, ""}},
	{"....", "...", Plan{join, ""}},
	{"...F", ".j?", Plan{form, forceRearm}},
	{"...F", "..n", Plan{found, forceRearm}},
	{"...F", "...", Plan{join, forceRearm}},
	{"...?", "f??", Plan{}},

	{"W?..", ".??", Plan{reopen, ""}},
	{"W?.F", ".??", Plan{reopen, forceRearm}},
	{"W?..", "f??", Plan{reopen, forceNow}},
	{"W?.F", "f??", Plan{reopen, forceIgnore}},

	{".E..", ".??", Plan{takeOver, ""}},
	{".E.F", ".??", Plan{takeOver, forceRearm}},
	{".E..", "f??", Plan{takeOver, forceNow}},
	{".E.F", "f??", Plan{takeOver, forceIgnore}},

	{"??T.", ".??", Plan{takeOver, ""}},
	{"??TF", ".??", Plan{takeOver, forceRearm}},
	{"??T.", "f??", Plan{takeOver, forceNow}},
	{"??TF", "f??", Plan{takeOver, forceIgnore}},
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
	cfg, disk := founder(t), vfs.NewMem()
	cfg.Dir.FS = disk
	want := startOnce(t, cfg).Meta
	cfg.ClusterToken = "other" // a new member would get other ids
	for _, failure := range []error{syscall.EIO, syscall.EACCES} {
		for after, done := 0, false; !done; after++ {
			faults := new(vfs.Plan)
			hits := faults.Add(vfs.Fault{Op: vfs.OpList | vfs.OpStat | vfs.OpOpen | vfs.OpRead, After: after, Times: 1, Err: failure})
			cfg.Dir.FS = vfs.WithFaults(disk, faults)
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

	faults := new(vfs.Plan)
	cfg.Dir.FS = vfs.WithFaults(vfs.OS(), faults)
	faults.Add(vfs.Fault{Op: vfs.OpRead, Path: "founding", FlipBits: []int64{100}})
	if startOnce(t, cfg).OwnID {
		t.Error("a damaged file counts")
	}
	faults.Add(vfs.Fault{Op: vfs.OpOpen, Path: "founding", Err: syscall.EIO})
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

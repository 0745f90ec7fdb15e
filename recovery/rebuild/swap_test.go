//go:build unix

package rebuild

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/probecases"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testlayout"
	"github.com/coordd/coordd/pkg/vfs"
)

// changing has the operations that change a disk.
const changing = simfs.OpCreate | simfs.OpRename | simfs.OpRemove | simfs.OpMkdir | simfs.OpSyncDir | simfs.OpSync | simfs.OpWrite | simfs.OpLock

// RunMember starts an embedded member, calls use, and closes the member. Package embed imports this package, so
// member_test.go sets the function from outside.
var RunMember func(t *testing.T, d datadir.Dir, use func(*client.Client))

// putEmbedded starts an embedded member, writes a key, and returns its version.
func putEmbedded(t *testing.T, d datadir.Dir) (version int64) {
	RunMember(t, d, func(c *client.Client) {
		must.Get(c.Put(t.Context(), "k", "v"))(t)
		version = must.Get(c.Get(t.Context(), "k"))(t).Kvs[0].Version
	})
	return version
}

// machineAt returns a machine whose only neighbour answers with a peer info, unless that is nil.
func machineAt(d datadir.Dir, peerInfo *peerpb.InfoResponse) Machine {
	return Machine{
		Dir:       d,
		Joins:     true,
		Addresses: []ask.Address{{URL: "http://neighbour:1"}},
		Network: probecases.Running(func(_ context.Context, url string) (*peerpb.InfoResponse, error) {
			if peerInfo == nil || url != "http://neighbour:1" {
				return nil, errors.New("down")
			}
			return peerInfo, nil
		}),
	}
}

// linkTree makes the directory to look like from, with hard links.
func linkTree(t *testing.T, from, to string) {
	must.OK(t, os.RemoveAll(to), filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		target := to + strings.TrimPrefix(path, from)
		if err == nil && e.IsDir() {
			return os.Mkdir(target, 0o700)
		}
		if err := os.Link(path, target); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}))
}

// filesBelow returns the identity, size and time of each file.
func filesBelow(t *testing.T, dir string) (files []string) {
	must.OK(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			files = append(files, fmt.Sprint(info.Name(), " ", info.Sys().(*syscall.Stat_t).Ino, info.Size(), info.ModTime()))
		}
		return err
	}))
	return files
}

// volatile remembers the renames that a power cut can undo.
type volatile struct {
	vfs.FS
	mu      sync.Mutex
	renames [][2]string
}

func (v *volatile) Rename(from, to string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.renames = append(v.renames, [2]string{from, to})
	return v.FS.Rename(from, to)
}

func (v *volatile) SyncDir(dir string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.renames = slices.DeleteFunc(v.renames, func(r [2]string) bool { return filepath.Dir(r[1]) == dir })
	return nil
}

// crashImages runs a command, and returns copies of disk as a kill or a power cut at each step would leave it.
func crashImages(t *testing.T, disk string, command func(vfs.FS) error) (images []string) {
	files, plan, store := &volatile{FS: vfs.OS()}, new(simfs.Plan), t.TempDir()
	save := func() string {
		images = append(images, filepath.Join(store, fmt.Sprint(len(images))))
		linkTree(t, disk, images[len(images)-1])
		return images[len(images)-1]
	}
	plan.Add(simfs.Fault{Op: changing &^ (simfs.OpWrite | simfs.OpSync), Hook: func(simfs.Op, string) {
		files.mu.Lock()
		defer files.mu.Unlock()
		save()
		for _, r := range files.renames {
			image := save()
			must.OK(t, os.Rename(image+strings.TrimPrefix(r[1], disk), image+strings.TrimPrefix(r[0], disk)))
		}
	}})
	must.OK(t, command(simfs.WithFaults(files, plan)))
	if len(files.renames) > 0 {
		t.Errorf("these renames are not durable: %q", files.renames)
	}
	return images
}

// stateOf returns what a start would find.
func stateOf(t *testing.T, d datadir.Dir) string {
	if err := d.Make(); err != nil {
		return "refusal"
	}
	d.FS = vfs.OS()
	s := must.Get(readDirectory(t.Context(), d))(t)
	defer s.close()
	switch seed := must.Get(restored.ReadSeed(d.FS, d.Member()))(t); {
	case s.Empty && seed.Rejoin != nil:
		return "rejoin"
	case s.Problem != "" || s.Revision != 2:
		t.Fatalf("a start finds %+v", *s)
	case s.Origin == 0:
		return "rebuild"
	}
	return "old"
}

func TestInterruptions(t *testing.T) {
	testenv.SkipLong(t)
	for _, name := range []string{"rebuild", "rejoin", "rebuild with WAL", "rejoin with WAL"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk, pristine := t.TempDir(), t.TempDir()
			d := datadir.Dir{Root: filepath.Join(disk, "data")}
			kind, separate := strings.CutSuffix(name, " with WAL")
			if separate {
				d.WAL = filepath.Join(disk, "wal")
			}
			putEmbedded(t, d)
			linkTree(t, disk, pristine)
			old := filesBelow(t, disk)
			command := func(files vfs.FS) (err error) {
				d := datadir.Dir{Root: d.Root, WAL: d.WAL, FS: files}
				if kind == "rebuild" {
					_, err = Rebuild(t.Context(), machineAt(d, nil), Options{Force: true})
				} else {
					peerInfo := &peerpb.InfoResponse{ClusterId: 1, Origin: 1, Leader: 1}
					_, err = Rejoin(t.Context(), machineAt(d, peerInfo), RejoinOptions{Force: true})
				}
				return err
			}
			seen := map[string]int{}
			finish := func() {
				testlayout.Check(t, d)
				seen[stateOf(t, d)]++
				must.OK(t, command(&volatile{FS: vfs.OS()}))
				if state, kept := stateOf(t, d), listKept(d); state != kind || len(kept) != 1 {
					t.Fatalf("the repeated command leaves the state %q, and keeps %q", state, kept)
				}
				now := filesBelow(t, disk)
				for _, file := range old {
					if !slices.Contains(now, file) {
						t.Fatalf("%s is lost or changed", file)
					}
				}
			}
			for _, image := range crashImages(t, disk, command) {
				linkTree(t, image, disk)
				finish()
			}
			for step, full := 0, true; full; step++ {
				linkTree(t, pristine, disk)
				plan := new(simfs.Plan)
				hits := plan.Add(simfs.Fault{Op: changing, After: step, Err: syscall.ENOSPC})
				if err := command(simfs.WithFaults(&volatile{FS: vfs.OS()}, plan)); err != nil && !errors.Is(err, syscall.ENOSPC) {
					t.Fatal(err)
				}
				full = hits() > 0
				finish()
			}
			if t.Log(seen); len(seen) != 3 {
				t.Error("the interruptions have not led to all states")
			}
			if kind == "rebuild" && putEmbedded(t, d) != 2 {
				t.Error("the rebuilt member lacks the key")
			}
		})
	}
}

// The machine returns from a power cut without the disk of the WAL, and the operator repeats the command.
func TestResumeWaitsForTheDiskOfTheWAL(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir(), WAL: t.TempDir()}
	putEmbedded(t, d)
	old := filesBelow(t, d.WAL)
	plan := new(simfs.Plan)
	plan.Add(simfs.Fault{Op: simfs.OpSyncDir, Hook: func(simfs.Op, string) {
		if !layout.MayExist(d.Member()) && !layout.MayExist(d.WAL+".away") {
			must.OK(t, os.Rename(d.WAL, d.WAL+".away"))
		}
	}})
	failing := d
	failing.FS = simfs.WithFaults(vfs.OS(), plan)
	for _, dir := range []datadir.Dir{failing, d} {
		if _, err := Rebuild(t.Context(), machineAt(dir, nil), Options{Force: true}); err == nil {
			t.Fatal("the command has succeeded without the disk")
		}
		must.OK(t, os.MkdirAll(d.WAL, 0o700))
	}
	must.OK(t, os.Remove(d.WAL), os.Rename(d.WAL+".away", d.WAL))
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Force: true}))(t)
	if kept := filesBelow(t, filepath.Join(d.WAL, filepath.Base(listKept(d)[0]))); !slices.Equal(kept, old) {
		t.Errorf("the kept WAL has %q, want %q", kept, old)
	}
}

// Another command finishes while the first one waits for its answer.
func TestTwoCommandsOnOneMachine(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir()}
	putEmbedded(t, d)
	_, err := Rebuild(t.Context(), machineAt(d, nil), Options{Force: true, Confirm: func(*Plan) error {
		_, err := Rebuild(t.Context(), machineAt(d, nil), Options{Force: true})
		return err
	}})
	if ruleOf(err) != ruleRunning || putEmbedded(t, d) != 2 {
		t.Errorf("got %v", err)
	}
}

// JSON replaces invalid UTF-8, but the journal and the receipt must keep the bytes of a path.
func TestRepeatedCommandWithInvalidUTF8(t *testing.T) {
	testenv.SkipLong(t)
	dir := filepath.Join(t.TempDir(), "caf\xe9")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Skip("the file system refuses the name:", err)
	}
	t.Run("after an interruption", func(t *testing.T) {
		d := datadir.Dir{Root: t.TempDir(), WAL: filepath.Join(dir, "wal")}
		putEmbedded(t, d)
		plan := new(simfs.Plan)
		plan.Add(simfs.Fault{Op: simfs.OpRename, Path: layout.JournalWALKept, Err: syscall.EIO})
		failing := d
		failing.FS = simfs.WithFaults(vfs.OS(), plan)
		_, err := Rebuild(t.Context(), machineAt(failing, nil), Options{Force: true})
		if !errors.Is(err, syscall.EIO) || layout.MayExist(d.Member()) {
			t.Fatalf("the command was not interrupted between its moves: %v", err)
		}
		must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Force: true}))(t)
		if got := putEmbedded(t, d); got != 2 {
			t.Errorf("the version is %d", got)
		}
	})
	t.Run("after the start", func(t *testing.T) {
		d, _ := stoppedMember(t)
		o := Options{Use: filepath.Join(dir, "copy")}
		must.OK(t, os.CopyFS(o.Use, os.DirFS(d.Root)))
		putEmbedded(t, d)
		must.Get(Rebuild(t.Context(), machineAt(d, nil), o))(t)
		putEmbedded(t, d)
		if _, err := Rebuild(t.Context(), machineAt(d, nil), o); ruleOf(err) != ruleRebuilt {
			t.Errorf("got %v", err)
		}
	})
}

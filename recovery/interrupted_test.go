package recovery

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testlong"
	"github.com/coordd/coordd/pkg/vfs"
)

// copyTree copies a directory. It leaves out the zeros at the end of files, since segments of the WAL are
// preallocated.
func copyTree(t *testing.T, from, to string) {
	t.Helper()
	err := filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := filepath.Join(to, strings.TrimPrefix(path, from))
		if e.IsDir() {
			return os.MkdirAll(target, 0o700)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return errors.Join(os.WriteFile(target, bytes.TrimRight(data, "\x00"), 0o600), os.Truncate(target, int64(len(data))))
	})
	if err != nil {
		t.Fatal(err)
	}
}

func names(t *testing.T, dir string) (list []string) {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		list = append(list, f.Name())
	}
	return list
}

// If a recovery is killed at any step, the old member can start, or its start is refused with the next step.
// In each case another recovery succeeds. Nothing remains of the first one.
func TestKilledAtAnyStep(t *testing.T) {
	testlong.Skip(t)
	d := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "precious"))
	states := t.TempDir()
	n := 0
	plan := &simfs.Plan{}
	plan.Add(simfs.Fault{Op: simfs.OpLock | simfs.OpCreate | simfs.OpRename | simfs.OpSyncDir, Hook: func(simfs.Op, string) {
		copyTree(t, d.Root, filepath.Join(states, strconv.Itoa(n)))
		n++
	}})
	recovering := d
	recovering.FS = simfs.WithFaults(vfs.OS(), plan)
	if _, _, err := (&Recovery{To: recovering}).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	refused, cleaned := 0, 0
	for i := range n {
		state := datadir.Dir{Root: filepath.Join(states, strconv.Itoa(i))}
		left := names(t, state.Root)
		again := datadir.Dir{Root: state.Root + "-again"}
		copyTree(t, state.Root, again.Root)

		if err := state.Make(); err != nil {
			refused++
			if !strings.Contains(err.Error(), "repeat it") {
				t.Errorf("state %d, with %v: %v", i, left, err)
			}
		} else {
			lock, err := state.Lock()
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(state.Clean(), lock.Close()); err != nil {
				t.Fatal(err)
			}
			if slices.Contains(left, "member.new") {
				cleaned++
			}
			if got := names(t, state.Root); !slices.Equal(got, []string{"member"}) {
				t.Errorf("state %d, with %v: after a start there is %v", i, left, got)
			}
		}

		if _, _, err := (&Recovery{To: again}).Run(t.Context()); err != nil {
			t.Errorf("state %d, with %v: the next recovery: %v", i, left, err)
		} else if got := names(t, again.Root); !slices.Equal(got, []string{"member", "member.old"}) || !strings.Contains(row(t, again), "precious") {
			t.Errorf("state %d, with %v: after the next recovery there is %v", i, left, got)
		}
	}
	if refused == 0 || cleaned == 0 {
		t.Errorf("%d states, of which %d are refused and %d have files to delete", n, refused, cleaned)
	}
}

// If the user interrupts a recovery, the old member is as before, and nothing remains of the new one.
func TestInterrupted(t *testing.T) {
	d := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "precious"))
	ctx, interrupt := context.WithCancelCause(t.Context())
	interrupt(errors.New("received signal interrupt"))
	if _, _, err := (&Recovery{To: d}).Run(ctx); err == nil || !strings.Contains(err.Error(), "received signal") {
		t.Error(err)
	}
	if got := names(t, d.Root); !slices.Equal(got, []string{"member"}) {
		t.Errorf("there is %v", got)
	}
}

// A running member keeps a recovery from using its data.
func TestSourceInUse(t *testing.T) {
	d := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "v"))
	lock, err := d.Lock()
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	_, _, err = (&Recovery{To: datadir.Dir{Root: t.TempDir()}, From: []datadir.Dir{d}}).Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Error(err)
	}
}

package vfs

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// files has the contents of a directory by name.
type files map[string]string

var (
	before = files{"db": "old", "db.tmp": "new"}
	after  = files{"db": "new"}
)

// prepare creates a directory with some files, and returns the arguments of ReplaceOpenFile.
func prepare(t *testing.T, contents files) (from, to string) {
	dir := t.TempDir()
	for name, text := range contents {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return filepath.Join(dir, "db.tmp"), filepath.Join(dir, "db")
}

// expect compares the whole directory of a file.
func expect(t *testing.T, file string, want files) {
	t.Helper()
	dir := filepath.Dir(file)
	got := files{}
	for _, e := range must.Get(os.ReadDir(dir))(t) {
		got[e.Name()] = string(must.Get(os.ReadFile(filepath.Join(dir, e.Name())))(t))
	}
	if !maps.Equal(got, want) {
		t.Errorf("the directory has %v, want %v", got, want)
	}
}

func TestInterruptionAfterEachStep(t *testing.T) {
	for last, want := range map[int]files{1: before, 2: after, 3: after} {
		from, to := prepare(t, before)
		step := 0
		rename := func(from, to string) error {
			if exists(to) {
				t.Errorf("Windows would refuse to rename %s over %s", from, to)
			}
			err := Rename(from, to)
			if step++; step == last {
				runtime.Goexit()
			}
			return err
		}
		var process sync.WaitGroup
		process.Go(func() { t.Errorf("step %d was not reached: %v", last, replaceInSteps(rename, from, to)) })
		process.Wait()
		if got := ReplaceInterrupted(to); got != (last == 1) {
			t.Errorf("after step %d, Interrupted returns %v", last, got)
		}
		for range 2 {
			must.OK(t, RecoverReplace(to))
			expect(t, to, want)
		}
	}
}

func TestFailureOfEachStep(t *testing.T) {
	for _, c := range []struct {
		failing    []int
		incomplete bool
		want       files
	}{
		{nil, false, after},
		{[]int{1}, false, before},
		{[]int{2}, false, before},
		{[]int{2, 3}, true, before},
		{[]int{3}, true, after},
	} {
		from, to := prepare(t, before)
		call := 0
		rename := func(from, to string) error {
			if call++; slices.Contains(c.failing, call) {
				return os.ErrPermission
			}
			return Rename(from, to)
		}
		err := replaceInSteps(rename, from, to)
		if errors.Is(err, os.ErrPermission) != (c.failing != nil) || errors.Is(err, ErrIncompleteReplace) != c.incomplete {
			t.Errorf("if the renames %v fail, the error is %v", c.failing, err)
		}
		if c.incomplete {
			must.OK(t, RecoverReplace(to))
		}
		expect(t, to, c.want)
	}
}

func TestFirstFileOfAName(t *testing.T) {
	from, to := prepare(t, files{"db.tmp": "new"})
	must.OK(t, replaceInSteps(Rename, from, to))
	expect(t, to, after)
}

func TestDiscardedFileNeverReturns(t *testing.T) {
	_, to := prepare(t, files{discardedName("db"): "old"})
	must.OK(t, RecoverReplace(to))
	expect(t, to, files{})
}

func TestReadersOutlastReplacements(t *testing.T) {
	from, to := prepare(t, files{"db": "old"})
	open := map[string]*os.File{"old": must.Get(Open(to))(t)}
	for _, text := range []string{"between", "new"} {
		open[text] = must.Get(OpenFile(from, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600))(t)
		must.OK(t, ReplaceOpenFile(from, to))
		must.Get(open[text].WriteAt([]byte(text), 0))(t)
	}
	for want, f := range open {
		if got := must.Get(io.ReadAll(f))(t); string(got) != want {
			t.Errorf("a handle reads %q, want %q", got, want)
		}
		must.OK(t, f.Close())
	}
	DeleteDiscarded(to)
	expect(t, to, after)
}

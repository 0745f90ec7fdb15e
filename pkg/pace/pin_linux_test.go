package pace

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
)

const pinnedSize = 4*freeStep + 1

// pinned returns a pinned file whose last byte is x.
func pinned(t *testing.T) (string, Pinned) {
	path := filepath.Join(t.TempDir(), "large")
	f, err := os.Create(path)
	must.OK(t, err)
	_, err = f.WriteAt([]byte("x"), pinnedSize-1)
	must.OK(t, err)
	must.OK(t, f.Close())
	return path, Pin(path)
}

func TestFreeInPieces(t *testing.T) {
	for name, x := range map[string]struct {
		room       int64
		hurryAfter int
		sizes      []int64
		took       time.Duration
	}{
		"with pauses":      {AmpleSpace, 0, []int64{3*freeStep + 1, 2*freeStep + 1, freeStep + 1, 1}, 8 * ms},
		"nearly full disk": {AmpleSpace - 1, 0, []int64{3*freeStep + 1, 2*freeStep + 1, freeStep + 1, 1}, 4 * ms},
		"the member ends":  {AmpleSpace, 1, []int64{3*freeStep + 1}, ms},
	} {
		path, p := pinned(t)
		if _, err := unix.FcntlInt(p.file.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
			t.Skip("the temporary directory has no leases:", err)
		}
		must.OK(t, os.Remove(path))
		synctest.Test(t, func(t *testing.T) {
			var sizes []int64
			hurry, begin := make(chan struct{}), time.Now()
			p.Free(hurry, func(string) (int64, error) {
				<-time.After(ms) // the duration of a step
				info, err := p.file.Stat()
				must.OK(t, err)
				if sizes = append(sizes, info.Size()); len(sizes) == x.hurryAfter {
					close(hurry)
				}
				return x.room, nil
			})
			if !slices.Equal(sizes, x.sizes) || time.Since(begin) != x.took {
				t.Errorf("%s: sizes %d in %v", name, sizes, time.Since(begin))
			}
		})
		if _, err := p.file.Stat(); err == nil {
			t.Errorf("%s: the file is still open", name)
		}
	}
	Pin(filepath.Join(t.TempDir(), "missing")).Free(nil, nil)
}

// An operator may have linked the file, or may be copying it.
func TestFreeLeavesAFileInUse(t *testing.T) {
	open := func(t *testing.T, path string) *os.File {
		f, err := os.Open(path)
		must.OK(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	last := func(t *testing.T, f *os.File) byte {
		b := make([]byte, 1)
		_, err := f.ReadAt(b, pinnedSize-1)
		must.OK(t, err)
		return b[0]
	}
	for name, use := range map[string]func(*testing.T, string) func() byte{
		"not deleted": func(t *testing.T, path string) func() byte {
			return func() byte { return last(t, open(t, path)) }
		},
		"linked": func(t *testing.T, path string) func() byte {
			must.OK(t, os.Link(path, path+"2"))
			must.OK(t, os.Remove(path))
			return func() byte { return last(t, open(t, path+"2")) }
		},
		"open": func(t *testing.T, path string) func() byte {
			f := open(t, path)
			must.OK(t, os.Remove(path))
			return func() byte { return last(t, f) }
		},
		"mapped": func(t *testing.T, path string) func() byte {
			f := open(t, path)
			var fs unix.Statfs_t
			if must.OK(t, unix.Statfs(path, &fs)); fs.Type == unix.OVERLAYFS_SUPER_MAGIC {
				t.Skip("overlayfs does not count a map as open")
			}
			m, err := unix.Mmap(int(f.Fd()), 0, pinnedSize, unix.PROT_READ, unix.MAP_SHARED)
			must.OK(t, err)
			t.Cleanup(func() { must.OK(t, unix.Munmap(m)) })
			must.OK(t, f.Close())
			must.OK(t, os.Remove(path))
			return func() byte { return m[pinnedSize-1] }
		},
	} {
		t.Run(name, func(t *testing.T) {
			path, p := pinned(t)
			read := use(t, path)
			p.Free(nil, func(string) (int64, error) { return AmpleSpace, nil })
			if read() != 'x' {
				t.Error("the file has changed")
			}
		})
	}
}

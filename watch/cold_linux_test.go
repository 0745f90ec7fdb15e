package watch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

const coldBytes = 20_000_000 // of the current values

// coldDB returns a store whose file is not in the page cache. Each key has two versions.
func coldDB(t *testing.T, keys int) *db {
	dir := t.TempDir()
	d := openDB(t, dir, Options{})
	value := make([]byte, coldBytes/keys)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // a file system cannot compress it
	for i := range 2 * keys {
		d.put(fmt.Sprint("k", i*7%keys), string(value))
	}
	if err := d.backend.Commit(backend.Position{Index: d.index + 1, Term: 1}, true); err != nil {
		t.Fatal(err)
	}
	d.close()
	d = openDB(t, dir, Options{})
	t.Cleanup(d.close)
	path := filepath.Join(dir, "db")
	maps, _ := os.ReadFile("/proc/self/maps") // without it, the test is skipped
	for line := range strings.Lines(string(maps)) {
		var from, to uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err == nil && strings.HasSuffix(line, path+"\n") {
			unix.Syscall(unix.SYS_MADVISE, from, to-from, unix.MADV_DONTNEED) // the system keeps mapped pages
		}
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()); err != nil {
		t.Fatal(err)
	}
	d.backend.Cold()
	before := usage().Inblock
	for i := range keys / 30 {
		if _, _, err := d.store.Prev(fmt.Append(nil, "k", i), d.rev); err != nil {
			t.Fatal(err)
		}
	}
	if usage().Inblock == before {
		t.Skip("the system keeps the file in memory, or does not count what is read")
	}
	// If a stall has made these faults look rare, the reader notices its own.
	for end := time.Now().Add(time.Second); !d.backend.Cold() && time.Now().Before(end); {
		runtime.Gosched()
	}
	return d
}

func usage() (u unix.Rusage) {
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // fails only for wrong arguments
	return u
}

// What a watch cache reads, it gets from a cold file without a wait for the disk at each page.
func TestColdReadsTakeFewFaults(t *testing.T) {
	testenv.SkipLong(t)
	all := CreateOptions{Key: []byte("k"), End: []byte("l"), PrevKV: true}
	receive := func(t *testing.T, s *reading, events int) {
		for events > 0 {
			got, err := s.Next(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range got {
				events -= r.Len()
			}
		}
	}
	for name, read := range map[string]func(t *testing.T, d *db, keys int){
		"list": func(t *testing.T, d *db, keys int) {
			var rows []byte
			_, err := d.store.Range(all.Key, all.End, mvcc.RangeOptions{Limit: int64(keys - 1)}, func(row []byte) error {
				rows = append(rows, row...)
				return nil
			})
			if err != nil || len(rows) < coldBytes*9/10 {
				t.Errorf("%d bytes: %v", len(rows), err)
			}
		},
		"history": func(t *testing.T, d *db, keys int) {
			s, o := d.open(StreamOptions{}), all
			o.Start = d.rev - int64(keys) + 1
			create(t, s, o)
			receive(t, s, keys)
		},
		"deletion": func(t *testing.T, d *db, keys int) {
			s := d.open(StreamOptions{})
			create(t, s, all)
			d.txn(op{key: "k", end: "l", del: true})
			d.publish()
			receive(t, s, keys)
		},
	} {
		for _, keys := range []int{1000, 40} {
			t.Run(fmt.Sprint(name, " of ", keys), func(t *testing.T) {
				d := coldDB(t, keys)
				before := usage().Majflt
				read(t, d, keys)
				faults, pages := int(usage().Majflt-before), coldBytes/os.Getpagesize()
				if t.Logf("%d waits; the current values have %d pages", faults, pages); faults > pages/2 {
					t.Fail()
				}
			})
		}
	}
}

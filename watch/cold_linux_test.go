package watch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

const coldKeys, coldValue = 1000, 20_000

// coldDB returns a store whose file is not in the page cache. Each key has two versions.
func coldDB(t *testing.T) *db {
	dir := t.TempDir()
	d := openDB(t, dir, Options{})
	value := make([]byte, coldValue)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // a file system cannot compress it
	for i := range 2 * coldKeys {
		d.put(fmt.Sprint("k", i*7%coldKeys), string(value))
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
	before := pageFaults()
	for i := range 30 {
		d.store.Prev(fmt.Append(nil, "k", i), d.rev)
	}
	if pageFaults()-before < 100 {
		t.Skip("the system keeps the file in memory, or reads it in large pieces")
	}
	time.Sleep(20 * time.Millisecond) // the backend does not look more often
	return d
}

func pageFaults() int {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage)
	return int(usage.Majflt)
}

// What a watch cache reads, it gets from a cold file without a wait for the disk at each page.
func TestColdReadsTakeFewFaults(t *testing.T) {
	for name, x := range map[string]struct {
		rows int
		read func(t *testing.T, d *db)
	}{
		"list": {coldKeys, func(t *testing.T, d *db) {
			var all []byte
			_, err := d.store.Range([]byte("k"), []byte("l"), mvcc.RangeOptions{}, func(row []byte) error {
				all = append(all, row...)
				return nil
			})
			if err != nil || len(all) < coldKeys*coldValue {
				t.Errorf("%d bytes: %v", len(all), err)
			}
		}},
		"history with previous pairs": {2 * coldKeys, func(t *testing.T, d *db) {
			s := d.open(StreamOptions{})
			create(t, s, CreateOptions{Key: []byte("k"), End: []byte("l"), Start: d.rev - coldKeys + 1, PrevKV: true})
			for events := 0; events < coldKeys; {
				got, err := s.Next(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				for _, r := range got {
					events += r.Len()
				}
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			d := coldDB(t)
			before := pageFaults()
			x.read(t, d)
			faults, pages := pageFaults()-before, x.rows*coldValue/os.Getpagesize()
			if t.Logf("waited for %d of %d pages", faults, pages); faults > pages/4 {
				t.Fail()
			}
		})
	}
}

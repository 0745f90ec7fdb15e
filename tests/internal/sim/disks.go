package sim

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// stalls are the states of the two disks of a member. They outlast its lives.
type stalls struct {
	wal, data stall
	flush     atomic.Int64 // additional nanoseconds that each fsync of the WAL takes
	atInstall atomic.Bool  // the data disk stalls when the member next installs a snapshot
}

// stall is set while a disk completes no write.
type stall struct{ atomic.Bool }

func (s *stall) wait() {
	for s.Load() {
		time.Sleep(20 * time.Millisecond)
	}
}

// end lets both disks continue.
func (s *stalls) end() {
	s.atInstall.Store(false)
	s.wal.Store(false)
	s.data.Store(false)
}

// memberDir returns the directory of the small files of the current life, which are on the simulated disk.
func (m *member) memberDir() string { return filepath.Join(m.dataDir(m.lives), "member") }

// moveDisk copies the WAL and the small files of a member that is down. Offline tools need them on the operating
// system's files, and the member on the simulated disk.
func (m *member) moveDisk(from, to vfs.FS) error {
	return errors.Join(copyDir(from, m.walDir(), to, m.walDir()), copyDir(from, m.memberDir(), to, m.memberDir()))
}

// copyDir durably copies the files of a directory, if it exists, without its directories.
func copyDir(src vfs.FS, from string, dst vfs.FS, to string) error {
	names, err := src.List(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	err = errors.Join(err, dst.MkdirAll(to))
	for _, name := range names {
		err = errors.Join(err, copyBetween(src, filepath.Join(from, name), dst, filepath.Join(to, name)))
	}
	for dir, last := to, ""; dir != last; dir, last = filepath.Dir(dir), dir {
		if _, simulated := dst.(*simfs.Mem); simulated {
			err = errors.Join(err, dst.SyncDir(dir))
		}
	}
	return err
}

func copyBetween(src vfs.FS, from string, dst vfs.FS, to string) error {
	info, err := src.Stat(from)
	if err != nil || info.Dir {
		return err
	}
	in, err := src.Open(from)
	if err != nil {
		return err
	}
	out, err := dst.Create(to)
	if err != nil {
		return errors.Join(err, in.Close())
	}
	_, err = io.Copy(io.NewOffsetWriter(out, 0), io.NewSectionReader(in, 0, info.Size))
	return errors.Join(err, out.Sync(), out.Close(), in.Close())
}

// diskCopy is a copy of all files of a member.
type diskCopy struct {
	mem       *simfs.Mem
	memberDir string // in mem
	data      string // directory with the data file
}

// copyDisk copies the files of a member, which may run, like a snapshot of a virtual machine.
func (m *member) copyDisk() (diskCopy, error) {
	m.c.waitIdle()
	m.mu.Lock()
	defer m.mu.Unlock()
	data, err := os.MkdirTemp(m.dir, "copy")
	if err != nil {
		return diskCopy{}, err
	}
	return diskCopy{m.mem.Kill(), m.memberDir(), data}, copyFiles(filepath.Join(m.memberDir(), "snap"), data)
}

// putBack replaces the files of a member that is down by a copy from an earlier life.
func (m *member) putBack(old diskCopy) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.c.timeline.add(m.name, "gets an old copy of its disk")
	m.mem = old.mem.Kill()
	return errors.Join(copyDir(old.mem, old.memberDir, m.mem, m.memberDir()), copyFiles(old.data, filepath.Join(m.memberDir(), "snap")))
}

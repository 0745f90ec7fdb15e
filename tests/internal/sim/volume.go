package sim

// This file has a disk on the operating system's files, for members that replace their own files at a start.

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server"
)

// volume is a directory with all files of a member, under the same paths in each life. Package rebuild needs that.
//
// The end of a life saves a copy of the directory. The copy takes its place as soon as the node has closed its files,
// so nothing that a dying node does has an effect. A power failure also undoes the writes to open files since their
// last fsync. It loses no change of a directory, which is left to tests/power.
type volume struct {
	vfs.FS
	// root contains dir.
	root string
	dir  datadir.Dir

	mu sync.Mutex // guards the fields below, and those of the open files
	// open has the files that may have unsynced writes.
	open []*volumeFile
	// released is closed when the last life has stopped using the files. It is nil before the first one.
	released chan struct{}
	// saved is set while a copy waits to replace the directory.
	saved bool
}

func newVolume(root string, separateWAL bool) *volume {
	return &volume{FS: vfs.OS(), root: root, dir: newDisk(root, separateWAL)}
}

func (v *volume) copyPath() string { return v.root + ".saved" }

// save ends a life.
func (v *volume) save() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.saved = true
	return copyTree(v.root, v.copyPath())
}

// settle waits until a life that has ended has closed its files, and restores them as they were at its end.
func (v *volume) settle() error {
	v.mu.Lock()
	saved, released := v.saved, v.released
	v.mu.Unlock()
	if !saved {
		return nil
	}
	<-released
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.saved {
		return nil
	}
	v.saved = false
	return errors.Join(os.RemoveAll(v.root), os.Rename(v.copyPath(), v.root))
}

// losePower undoes the unsynced writes.
func (v *volume) losePower() (err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, f := range v.open {
		for _, undo := range slices.Backward(f.undos) {
			err = errors.Join(err, undo())
		}
		f.undos = nil
	}
	return err
}

// Create implements vfs.FS.
func (v *volume) Create(name string) (vfs.File, error) { return v.track(v.FS.Create(name)) }

// OpenReadWrite implements vfs.FS.
func (v *volume) OpenReadWrite(name string) (vfs.File, error) {
	return v.track(v.FS.OpenReadWrite(name))
}

func (v *volume) track(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	f := &volumeFile{File: file, volume: v}
	v.open = append(v.open, f)
	return f, nil
}

// volumeFile remembers what its unsynced writes have overwritten. The faults above it never call WriteSync.
type volumeFile struct {
	vfs.File
	volume *volume
	undos  []func() error
}

// WriteAt implements vfs.File.
func (f *volumeFile) WriteAt(p []byte, off int64) (int, error) {
	f.volume.mu.Lock()
	defer f.volume.mu.Unlock()
	old := make([]byte, len(p))
	n, err := f.ReadAt(old, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	f.undos = append(f.undos, func() error {
		if _, err := f.File.WriteAt(old[:n], off); err != nil || n == len(old) {
			return err
		}
		return f.Truncate(off + int64(n))
	})
	return f.File.WriteAt(p, off)
}

// Sync implements vfs.File.
func (f *volumeFile) Sync() error {
	f.volume.mu.Lock()
	defer f.volume.mu.Unlock()
	f.undos = nil
	return nil
}

// Close implements vfs.File.
func (f *volumeFile) Close() error {
	f.volume.mu.Lock()
	defer f.volume.mu.Unlock()
	f.volume.open = slices.DeleteFunc(f.volume.open, func(other *volumeFile) bool { return other == f })
	return f.File.Close()
}

// copyTree copies a directory with all below it. It skips the files that disappear meanwhile.
func copyTree(from, to string) error {
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		copyEntry := copyFile
		if e.IsDir() {
			copyEntry = copyTree
		}
		err := copyEntry(filepath.Join(from, e.Name()), filepath.Join(to, e.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// useVolume begins a life on the volume, if the member has one. The caller must call the result with the node of that
// life, or with nil if the start has failed.
func (m *member) useVolume() (opened func(*server.Node)) {
	v := m.volume
	if v == nil {
		return func(*server.Node) {}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	released := make(chan struct{})
	v.released = released
	return func(n *server.Node) {
		m.c.wg.Go(func() {
			if n != nil {
				<-n.Done()
			}
			close(released)
		})
	}
}

// settleVolume makes the files of a member that is down ready for others.
func (m *member) settleVolume() {
	if m.volume != nil {
		m.checkVolume(m.volume.settle())
	}
}

func (m *member) checkVolume(err error) {
	if err != nil {
		m.c.violate("sim: cannot keep the files of %s: %v", m.name, err)
	}
}

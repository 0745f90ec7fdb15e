package simfs

import (
	"io"
	"path/filepath"
	"sync"

	"github.com/coordd/coordd/pkg/vfs"
)

// Op is a kind of operation. Several are combined with |.
type Op uint32

// The operations that can be made to fail.
const (
	OpOpen Op = 1 << iota // Open and OpenReadWrite
	OpCreate
	OpRename // matched by the new name
	OpRemove
	OpList
	OpMkdir
	OpSyncDir
	OpStat
	OpLock
	OpRead
	OpWrite
	OpSync
	OpTruncate
	OpPreallocate
	OpClose

	OpAny Op = 1<<iota - 1
)

// Fault describes which operations fail, and how. With the zero values of Path, After and Times,
// all matching operations fail.
type Fault struct {
	Op    Op
	Path  string // pattern of path.Match for the last component of the name; "" is all
	After int    // number of matching calls that succeed first
	Times int    // number of calls that fail; 0 means all later ones

	// Err is returned by the operation. If it is nil, the operation is done, with Hook and
	// FlipBits.
	Err error
	// Short is the number of bytes that an OpWrite with an Err writes before it fails.
	Short int
	// Torn makes an OpWrite with an Err write only the sectors for which it returns true. Sectors
	// are counted from the one where the write begins. It takes precedence over Short.
	Torn func(sector int) bool
	// FlipBits are bits that an OpRead returns inverted. A bit is given as 8*offset+bit.
	FlipBits []int64
	// Hook is called with the name before the operation. No locks are held, so it may block, like a
	// slow disk.
	Hook func(op Op, name string)
}

// Plan is a set of faults. It may be changed while it is in use.
type Plan struct {
	mu     sync.Mutex
	faults []*armed // guarded by mu
}

type armed struct {
	Fault
	seen, hits int
}

// Add adds a fault and returns a function that returns how many operations it has hit. If several
// faults match an operation, the first one with an Err decides. The hooks and flipped bits of all
// apply.
func (p *Plan) Add(f Fault) (hits func() int) {
	a := &armed{Fault: f}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults = append(p.faults, a)
	return func() int {
		p.mu.Lock()
		defer p.mu.Unlock()
		return a.hits
	}
}

// Clear removes all faults.
func (p *Plan) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults = nil
}

// take returns the faults that match this operation, after calling their hooks.
func (p *Plan) take(op Op, name string) []*armed {
	p.mu.Lock()
	var hit []*armed
	for _, a := range p.faults {
		if a.Op&op == 0 || !a.matches(name) {
			continue
		}
		a.seen++
		if a.seen <= a.After || a.Times > 0 && a.hits >= a.Times {
			continue
		}
		a.hits++
		hit = append(hit, a)
	}
	p.mu.Unlock()
	for _, a := range hit {
		if a.Hook != nil {
			a.Hook(op, name)
		}
	}
	return hit
}

func (a *armed) matches(name string) bool {
	if a.Path == "" {
		return true
	}
	ok, err := filepath.Match(a.Path, filepath.Base(name))
	return ok && err == nil
}

func firstErr(hit []*armed) *armed {
	for _, a := range hit {
		if a.Err != nil {
			return a
		}
	}
	return nil
}

// check returns the error planned for an operation, or nil.
func (p *Plan) check(op Op, name string) error {
	if a := firstErr(p.take(op, name)); a != nil {
		return pathErr("planned fault", name, a.Err)
	}
	return nil
}

// WithFaults returns base with the faults of plan.
func WithFaults(base vfs.FS, plan *Plan) vfs.FS { return &faultFS{base, plan} }

type faultFS struct {
	base vfs.FS
	plan *Plan
}

var (
	_ vfs.FS   = (*faultFS)(nil)
	_ vfs.File = (*faultFile)(nil)
)

func (f *faultFS) open(op Op, name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	if err := f.plan.check(op, name); err != nil {
		return nil, err
	}
	file, err := open(name)
	if err != nil {
		return nil, err
	}
	return &faultFile{File: file, name: name, plan: f.plan}, nil
}

func (f *faultFS) Open(name string) (vfs.File, error) { return f.open(OpOpen, name, f.base.Open) }

func (f *faultFS) OpenReadWrite(name string) (vfs.File, error) {
	return f.open(OpOpen, name, f.base.OpenReadWrite)
}

func (f *faultFS) Create(name string) (vfs.File, error) { return f.open(OpCreate, name, f.base.Create) }

func (f *faultFS) Rename(from, to string) error {
	if err := f.plan.check(OpRename, to); err != nil {
		return err
	}
	return f.base.Rename(from, to)
}

func (f *faultFS) Remove(name string) error {
	if err := f.plan.check(OpRemove, name); err != nil {
		return err
	}
	return f.base.Remove(name)
}

func (f *faultFS) List(dir string) ([]string, error) {
	if err := f.plan.check(OpList, dir); err != nil {
		return nil, err
	}
	return f.base.List(dir)
}

func (f *faultFS) MkdirAll(dir string) error {
	if err := f.plan.check(OpMkdir, dir); err != nil {
		return err
	}
	return f.base.MkdirAll(dir)
}

func (f *faultFS) SyncDir(dir string) error {
	if err := f.plan.check(OpSyncDir, dir); err != nil {
		return err
	}
	return f.base.SyncDir(dir)
}

func (f *faultFS) Free(dir string) (int64, error) { return f.base.Free(dir) }

func (f *faultFS) Stat(name string) (vfs.Info, error) {
	if err := f.plan.check(OpStat, name); err != nil {
		return vfs.Info{}, err
	}
	return f.base.Stat(name)
}

func (f *faultFS) Lock(name string) (io.Closer, error) {
	if err := f.plan.check(OpLock, name); err != nil {
		return nil, err
	}
	return f.base.Lock(name)
}

// faultFile is an open file with faults. Close always closes the underlying file.
type faultFile struct {
	vfs.File
	name string
	plan *Plan
}

func (f *faultFile) ReadAt(p []byte, off int64) (int, error) {
	hit := f.plan.take(OpRead, f.name)
	if a := firstErr(hit); a != nil {
		return 0, pathErr("planned fault", f.name, a.Err)
	}
	n, err := f.File.ReadAt(p, off)
	for _, a := range hit {
		for _, bit := range a.FlipBits {
			if at := bit/8 - off; at >= 0 && at < int64(n) {
				p[at] ^= 1 << (bit % 8)
			}
		}
	}
	return n, err
}

func (f *faultFile) WriteAt(p []byte, off int64) (int, error) {
	a := firstErr(f.plan.take(OpWrite, f.name))
	if a == nil {
		return f.File.WriteAt(p, off)
	}
	if a.Torn != nil {
		return 0, f.writeTorn(a, p, off)
	}
	n, err := f.File.WriteAt(p[:min(a.Short, len(p))], off)
	if err == nil {
		err = pathErr("planned fault", f.name, a.Err)
	}
	return n, err
}

// WriteSync implements File as a write and a flush, each with its faults.
func (f *faultFile) WriteSync(p []byte, off int64) (int, error) { return writeThenSync(f, p, off) }

// writeTorn writes the sectors chosen by Torn and returns the planned error.
func (f *faultFile) writeTorn(a *armed, p []byte, off int64) error {
	first := off / vfs.SectorSize
	for at := int64(0); at < int64(len(p)); {
		sector := (off + at) / vfs.SectorSize
		end := min((sector+1)*vfs.SectorSize-off, int64(len(p)))
		if a.Torn(int(sector - first)) {
			if _, err := f.File.WriteAt(p[at:end], off+at); err != nil {
				return err
			}
		}
		at = end
	}
	return pathErr("planned fault", f.name, a.Err)
}

func (f *faultFile) Sync() error {
	if err := f.plan.check(OpSync, f.name); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *faultFile) Truncate(size int64) error {
	if err := f.plan.check(OpTruncate, f.name); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

func (f *faultFile) Preallocate(size int64) error {
	if err := f.plan.check(OpPreallocate, f.name); err != nil {
		return err
	}
	return f.File.Preallocate(size)
}

func (f *faultFile) Close() error {
	planned := f.plan.check(OpClose, f.name)
	if err := f.File.Close(); err != nil {
		return err
	}
	return planned
}

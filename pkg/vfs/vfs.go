package vfs

import (
	"errors"
	"io"
	"reflect"
)

// SectorSize is the number of bytes that a disk writes atomically. Disks with larger sectors
// satisfy this, too.
const SectorSize = 512

// blockSize is the unit in which WriteSync is fast.
const blockSize = 4096

// Aligned returns an empty slice with capacity n. Its memory begins at a multiple of blockSize.
func Aligned(n int) []byte {
	b := make([]byte, n+blockSize)
	skip := -int(reflect.ValueOf(b).Pointer()) & (blockSize - 1)
	return b[skip : skip : skip+n]
}

// aligned reports whether WriteSync can write p with a direct write.
func aligned(p []byte, off int64) bool {
	return (off|int64(len(p))|int64(reflect.ValueOf(p).Pointer()))&(blockSize-1) == 0
}

// ErrLocked is wrapped by the error of FS.Lock if the lock is held by this process or another one.
var ErrLocked = errors.New("locked by another process")

// Info describes a file or directory.
type Info struct {
	// Size is the size in bytes, or 0 for a directory.
	Size int64
	Dir  bool
}

// FS is a file system. The error for a missing name matches io/fs.ErrNotExist, the error for a full
// disk matches syscall.ENOSPC.
type FS interface {
	// Open opens an existing file for reading.
	Open(name string) (File, error)
	// Create creates a file, or truncates an existing one, and opens it for reading and writing.
	// The name is durable after SyncDir of its directory.
	Create(name string) (File, error)
	// OpenReadWrite opens an existing file for reading and writing.
	OpenReadWrite(name string) (File, error)
	// Rename renames a file within its directory, and replaces an existing file. It is atomic, and
	// durable after SyncDir. On Windows, it fails if the existing file stays open.
	Rename(from, to string) error
	// Remove removes a file, but no directory. Open handles can still be used.
	Remove(name string) error
	// List returns the names in dir, sorted and without the directory.
	List(dir string) ([]string, error)
	// MkdirAll creates a directory and its missing parents. It returns nil if the directory exists.
	// Each directory is durable after SyncDir of its parent.
	MkdirAll(dir string) error
	// SyncDir makes the names in dir durable, but not the content of its files.
	SyncDir(dir string) error
	// Stat returns the size and kind of a file or directory.
	Stat(name string) (Info, error)
	// Free returns the number of bytes that can still be written to the disk with dir, or
	// math.MaxInt64 if that is unknown.
	Free(dir string) (int64, error)
	// Lock acquires the exclusive lock on a file, which it creates if it is missing. It does not
	// wait. If the lock is held, it returns an error that wraps ErrLocked. Closing the result
	// releases the lock, and so does the end of the process.
	Lock(name string) (io.Closer, error)
}

// File is an open file. As in io.WriterAt, WriteAt returns an error if it writes less than p.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// WriteSync is WriteAt and then Sync, if WriteAt succeeds. All changes made through this handle
	// are durable then. It is faster than the two calls if off, the length and the memory of p are
	// multiples of blockSize (see Aligned) and the system supports direct writes.
	WriteSync(p []byte, off int64) (n int, err error)
	// Sync makes the content and length of the file durable, like fdatasync. After an error, the
	// state of unsynced bytes is unknown, and calling Sync again does not help: the kernel may have
	// dropped them.
	Sync() error
	// Truncate sets the length. Added bytes are zero.
	Truncate(size int64) error
	// Preallocate extends the file to at least size bytes, and reserves disk space for them if the
	// file system can. Added bytes are zero.
	Preallocate(size int64) error
	// Size returns the length in bytes.
	Size() (int64, error)
}

package vfs

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

// renamesOverOpenFiles reports whether the target of Rename may be open.
const renamesOverOpenFiles = false

const (
	// renameLimit is the time for which Rename waits for other users of a file.
	renameLimit = 2 * time.Second
	renamePause = 10 * time.Millisecond
)

// OpenFile is like os.OpenFile, but the file can be renamed and deleted while it is open. It supports O_RDONLY, O_RDWR,
// O_CREATE and O_TRUNC. A new file inherits the permissions of its directory.
func OpenFile(name string, flag int, _ os.FileMode) (*os.File, error) {
	handle, err := openHandle(name, flag)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	f := os.NewFile(uintptr(handle), name)
	if flag&os.O_TRUNC != 0 {
		if err := f.Truncate(0); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return f, nil
}

func openHandle(name string, flag int) (windows.Handle, error) {
	if flag&^(os.O_RDWR|os.O_CREATE|os.O_TRUNC) != 0 {
		return 0, errors.ErrUnsupported
	}
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return 0, err
	}
	var access uint32 = windows.GENERIC_READ
	if flag&os.O_RDWR != 0 {
		access |= windows.GENERIC_WRITE
	}
	var disposition uint32 = windows.OPEN_EXISTING
	if flag&os.O_CREATE != 0 {
		disposition = windows.OPEN_ALWAYS
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	return windows.CreateFile(path, access, share, nil, disposition, windows.FILE_ATTRIBUTE_NORMAL, 0)
}

// Rename is like os.Rename, but waits for those who have one of the files open for a moment, such as a virus scanner.
// If the target may stay open for long, use [ReplaceOpenFile].
func Rename(from, to string) error {
	for begin := time.Now(); ; time.Sleep(renamePause) {
		err := os.Rename(from, to)
		inUse := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !inUse || time.Since(begin) >= renameLimit {
			return err
		}
	}
}

package vfs

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// async writes asynchronously with io_submit(2), one write at a time. The goroutine that waits for
// the end of the write is parked like one that waits for a socket, so it blocks no thread. A thread
// that blocks in a system call costs more than the write: Go's monitor thread must notice it, and
// then looks every 20 µs for a while.
type async struct {
	mu     sync.Mutex // held during a write
	kernel uintptr    // the context from io_setup; 0 after close
	ended  *os.File   // an eventfd; readable once the write has ended
	fd     uint32     // descriptor of ended
}

// iocb is the kernel's struct iocb, which describes a write. Fields without a name are 0. On
// big-endian machines, the kernel swaps key and rw_flags.
type iocb struct {
	_             uint64 // data, which is copied into the event
	_, _          uint32 // key and rw_flags
	opcode        uint16
	_             int16 // priority
	fd            uint32
	buffer, bytes uint64
	offset        int64
	_             uint64
	flags, event  uint32
}

// ioEvent is the kernel's struct io_event, the result of a write.
type ioEvent struct {
	_, _   uint64 // data and address of the iocb
	result int64  // number of bytes written, or a negative error number
	_      int64
}

const (
	opWrite     = 1 // IOCB_CMD_PWRITE
	signalEvent = 1 // IOCB_FLAG_RESFD: signal the eventfd at the end
)

// errAsync is wrapped by errors that do not come from the disk: the system cannot write
// asynchronously.
var errAsync = errors.New("the system does not write asynchronously")

// newAsync returns nil if the system does not have the system calls, forbids them, or has reached
// its limit.
func newAsync() *async {
	a := &async{}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&a.kernel)), 0); errno != 0 {
		return nil
	}
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		a.close()
		return nil
	}
	a.fd = uint32(fd)
	a.ended = os.NewFile(uintptr(fd), "eventfd")
	return a
}

// writeAt writes once, and may write less than p. An error that wraps errAsync means that nothing
// was submitted or that the result is unknown. In both cases the write has ended, so p can be
// written again.
func (a *async) writeAt(file *os.File, p []byte, off int64) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.kernel == 0 {
		return 0, errAsync
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return 0, errors.Join(errAsync, err)
	}
	// The kernel reads p after io_submit has returned.
	var pinned runtime.Pinner
	pinned.Pin(&p[0])
	defer pinned.Unpin()
	submitErr := errAsync
	if err := raw.Control(func(fd uintptr) { submitErr = a.submit(fd, p, off) }); err != nil || submitErr != nil {
		return 0, errors.Join(err, submitErr)
	}
	if err := a.wait(); err != nil {
		a.destroy()
		return 0, errors.Join(errAsync, err)
	}
	return a.result()
}

// wait waits for the eventfd. The system calls of wait and result never block, so they bypass Go's
// scheduler. See transport.Direct for the reason.
func (a *async) wait() error {
	raw, err := a.ended.SyscallConn()
	if err != nil {
		return err
	}
	var ends [8]byte
	var errno unix.Errno
	err = raw.Read(func(fd uintptr) bool {
		for {
			if _, _, errno = unix.RawSyscall(unix.SYS_READ, fd, uintptr(unsafe.Pointer(&ends[0])), uintptr(len(ends))); errno != unix.EINTR {
				return errno != unix.EAGAIN
			}
		}
	})
	if err == nil && errno != 0 {
		err = os.NewSyscallError("read of an eventfd", errno)
	}
	return err
}

// submit starts the write. It may block in rare cases, such as a frozen file system.
func (a *async) submit(fd uintptr, p []byte, off int64) error {
	request := &iocb{
		opcode: opWrite,
		fd:     uint32(fd),
		buffer: uint64(uintptr(unsafe.Pointer(&p[0]))),
		bytes:  uint64(len(p)),
		offset: off,
		flags:  signalEvent,
		event:  a.fd,
	}
	for {
		switch _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, a.kernel, 1, uintptr(unsafe.Pointer(&request))); errno {
		case 0:
			return nil
		case unix.EINTR:
		default:
			return errors.Join(errAsync, os.NewSyscallError("io_submit", errno))
		}
	}
}

// result returns the result of a write that has ended.
func (a *async) result() (int, error) {
	var event ioEvent
	for {
		n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, a.kernel, 1, 1, uintptr(unsafe.Pointer(&event)), 0, 0)
		switch {
		case errno == unix.EINTR || errno == 0 && n == 0:
		case errno != 0:
			a.destroy()
			return 0, errors.Join(errAsync, os.NewSyscallError("io_getevents", errno))
		case event.result == -int64(unix.EINTR): // interrupted by a signal: write again
			return 0, nil
		case event.result < 0:
			return 0, unix.Errno(-event.result)
		default:
			return int(event.result), nil
		}
	}
}

// close waits for the present write. Destroying the context takes the kernel about 30 ms, so a
// goroutine does it.
func (a *async) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	idle := &async{kernel: a.kernel, ended: a.ended}
	a.kernel = 0
	go idle.destroy()
}

// destroy destroys the context, after the end of the present write.
func (a *async) destroy() {
	if a.kernel == 0 {
		return
	}
	_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, a.kernel, 0, 0) // an error would change nothing
	a.kernel = 0
	if a.ended != nil {
		_ = a.ended.Close()
	}
}

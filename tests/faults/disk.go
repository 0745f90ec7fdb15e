package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// becomeVariable is the environment variable that makes the test binary execute the program in its
// arguments. Its value is the JSON list of the system calls to filter.
const becomeVariable = "FAULTS_BECOME"

// Disk delays the fsyncs of processes that are started through it, or makes them fail. Here fsync
// also means fdatasync and synchronous writes.
type Disk struct {
	delay atomic.Int64
	busy  sync.WaitGroup

	// mu guards the fields below. It is held during an fsync, because a disk processes them one after
	// another.
	mu      sync.Mutex
	fsyncs  map[string]int // number of fsyncs by file
	failing bool
	failed  []string // files of the fsyncs that have failed since FailNext
}

// vital reports whether a member must end after a failed fsync of the file with this base name: the data file, or a
// segment of the WAL. It may drop other files and write them again, such as a snapshot that it receives.
func vital(file string) bool { return file == "db" || filepath.Ext(file) == ".wal" }

// Slow makes each fsync take longer from now on. 0 ends the delay.
func (d *Disk) Slow(by time.Duration) { d.delay.Store(int64(by)) }

// Hang makes all fsyncs wait until resume is called. Until then, the caller may not use the other methods of d.
func (d *Disk) Hang() (resume func()) {
	d.mu.Lock()
	return d.mu.Unlock
}

// FailNext makes all fsyncs fail, up to and including the next one of the WAL or the data file.
func (d *Disk) FailNext() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failing, d.failed = true, nil
}

// Heal cancels FailNext, and reports whether it was too late because an fsync has already failed.
func (d *Disk) Heal() (failed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failing = false
	return len(d.failed) > 0
}

// failedFiles returns the base names of the files whose fsyncs have failed since FailNext.
func (d *Disk) failedFiles() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failed
}

// Fsyncs returns the number of fsyncs of files with the given base name.
func (d *Disk) Fsyncs(file string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fsyncs[file]
}

// Wait waits until all processes have ended.
func (d *Disk) Wait() { d.busy.Wait() }

// Launch changes a command so that the Disk handles its fsyncs. Use it for cluster.Member.Launch.
func (d *Disk) Launch(cmd *exec.Cmd) (started func(), err error) {
	calls := []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_PWRITE64}
	return intercept(cmd, calls, &d.busy, d.serve)
}

// intercept changes a command so that some of its system calls wait for an answer. started calls serve in a goroutine
// of busy, with the file descriptor of the filter.
func intercept(cmd *exec.Cmd, calls []uint32, busy *sync.WaitGroup, serve func(fd int)) (started func(), err error) {
	list, err := json.Marshal(calls)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	child := os.NewFile(uintptr(pair[1]), "filter")
	cmd.Path = self // Args[0] remains the program
	cmd.Env = append(cmd.Env, becomeVariable+"="+string(list))
	cmd.ExtraFiles = []*os.File{child}
	return func() {
		_ = child.Close()
		busy.Go(func() {
			defer unix.Close(pair[0])
			if fd, err := receive(pair[0]); err == nil {
				defer unix.Close(fd)
				serve(fd)
			}
		})
	}, nil
}

// receive receives the file descriptor of the filter. It returns an error if the process ended
// without sending one.
func receive(socket int) (int, error) {
	oob := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := unix.Recvmsg(socket, make([]byte, 1), oob, 0)
	if err != nil {
		return 0, err
	}
	messages, err := unix.ParseSocketControlMessage(oob[:n])
	if err != nil || len(messages) == 0 {
		return 0, errors.Join(err, errors.New("no file descriptor received"))
	}
	files, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(files) == 0 {
		return 0, errors.Join(err, errors.New("no file descriptor received"))
	}
	return files[0], nil
}

// notification is struct seccomp_notif.
type notification struct {
	ID         uint64
	PID, Flags uint32
	Nr         int32
	Arch       uint32
	IP         uint64
	Args       [6]uint64
}

type answer struct {
	ID    uint64
	Val   int64
	Error int32
	Flags uint32
}

// serve answers the requests of the filter until the process has ended.
func (d *Disk) serve(fd int) {
	var flushes sync.WaitGroup
	defer flushes.Wait()
	eachCall(fd, func(n notification) {
		if n.Nr == unix.SYS_PWRITE64 && !durable(n) {
			_ = respond(fd, n.ID, 0)
			return
		}
		flushes.Go(func() { d.fsync(fd, n) })
	})
}

// eachCall calls handle for each request of the filter, until the process has ended.
func eachCall(fd int, handle func(notification)) {
	for {
		poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		if _, err := unix.Poll(poll, -1); err != nil && err != unix.EINTR {
			return
		}
		if poll[0].Revents&unix.POLLIN == 0 {
			if poll[0].Revents != 0 {
				return
			}
			continue
		}
		var n notification
		if _, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n))); e != 0 {
			continue // the caller was killed or interrupted meanwhile
		}
		handle(n)
	}
}

// fsync waits for the configured delay, and lets the system call continue or fail.
func (d *Disk) fsync(fd int, n notification) {
	path, _ := os.Readlink(n.file("fd")) // fails if the process has ended, when the name does not matter
	file := filepath.Base(path)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fsyncs == nil {
		d.fsyncs = map[string]int{}
	}
	d.fsyncs[file]++
	if wait := time.Duration(d.delay.Load()); wait > 0 {
		time.Sleep(wait)
	}
	if !d.failing {
		_ = respond(fd, n.ID, 0)
	} else if respond(fd, n.ID, unix.EIO) {
		d.failing, d.failed = !vital(file), append(d.failed, file)
	}
}

// file returns a path in /proc for the file of a system call. With "fd" it is a link to the file,
// and with "fdinfo" it contains the flags of the file.
func (n notification) file(what string) string {
	return fmt.Sprintf("/proc/%d/%s/%d", n.PID, what, n.Args[0])
}

// durable reports whether a write is durable when its system call returns.
func durable(n notification) bool {
	info, err := os.ReadFile(n.file("fdinfo"))
	if err != nil {
		return false // the process has ended
	}
	_, flags, _ := strings.Cut(string(info), "flags:\t")
	flags, _, _ = strings.Cut(flags, "\n")
	bits, err := strconv.ParseUint(flags, 8, 64)
	return err == nil && bits&unix.O_DSYNC != 0
}

// respond lets a system call continue or fail. It returns false if the call no longer waits: the process
// has ended, or repeats the call after a signal.
func respond(fd int, id uint64, with unix.Errno) bool {
	a := answer{ID: id, Flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	if with != 0 {
		a.Flags, a.Error = 0, -int32(with)
	}
	_, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&a)))
	return e == 0
}

// Become replaces this process with the program if Launch has started it for that, and otherwise
// returns. TestMain must call it first.
func Become() {
	if os.Getenv(becomeVariable) == "" {
		return
	}
	// The filter applies to this thread, and the executed program inherits it.
	runtime.LockOSThread()
	err := install(3)
	if err == nil {
		var env []string
		for _, e := range os.Environ() {
			if !strings.HasPrefix(e, becomeVariable+"=") {
				env = append(env, e)
			}
		}
		err = syscall.Exec(os.Args[0], os.Args, env)
	}
	fmt.Fprintln(os.Stderr, "cannot run with a system call filter:", err)
	os.Exit(1)
}

// install installs the filter and sends its file descriptor through a socket.
func install(socket int) error {
	unix.CloseOnExec(socket)
	const load, jumpIfEqual, give = 0x20, 0x15, 0x06 // BPF_LD|BPF_W|BPF_ABS, BPF_JMP|BPF_JEQ|BPF_K, BPF_RET|BPF_K
	var calls []uint32
	if err := json.Unmarshal([]byte(os.Getenv(becomeVariable)), &calls); err != nil {
		return err
	}
	// The number of the system call is at offset 0.
	filter := []unix.SockFilter{{Code: load, K: 0}}
	for _, call := range calls {
		filter = append(filter,
			unix.SockFilter{Code: jumpIfEqual, Jf: 1, K: call},
			unix.SockFilter{Code: give, K: unix.SECCOMP_RET_USER_NOTIF},
		)
	}
	filter = append(filter, unix.SockFilter{Code: give, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	set := func(flags uintptr) (uintptr, uintptr, unix.Errno) {
		return unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|flags, uintptr(unsafe.Pointer(&program)))
	}
	// Like a real fsync, a call that waits is not interrupted by signals. Otherwise it could miss its error.
	fd, _, e := set(unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV)
	if e == unix.EINVAL { // before Linux 5.19
		fd, _, e = set(0)
	}
	if e != 0 {
		return e
	}
	return unix.Sendmsg(socket, []byte{1}, unix.UnixRights(int(fd)), nil, 0)
}

// CanSlow returns an error if the kernel does not permit system call filters.
func CanSlow() error {
	d := &Disk{}
	path, err := exec.LookPath("true")
	if err != nil {
		return err
	}
	cmd := exec.Command(path)
	cmd.Env = os.Environ()
	started, err := d.Launch(cmd)
	if err != nil {
		return err
	}
	out := &strings.Builder{}
	cmd.Stderr = out
	err = cmd.Run()
	started()
	d.Wait()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

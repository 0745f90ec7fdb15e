package power

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	imageBytes = 2 << 30 // of a sparse file
	fillerName = "filler"

	// ext4 and XFS share this ioctl and its flag, see ioctl_xfs_goingdown(2).
	ioctlShutdown = 0x8004587d
	noLogFlush    = 2
)

// fileSystem is a type of file system, with the Debian package that has its mkfs.
type fileSystem struct{ name, tools string }

var fileSystems = []fileSystem{{"ext4", "e2fsprogs"}, {"xfs", "xfsprogs"}}

// disk is a file system in an image, which is mounted at dir.
type disk struct{ image, dir string }

// newDisk creates and mounts a disk that ends with the test.
func newDisk(t *testing.T, fs fileSystem) disk {
	t.Helper()
	need(t, "root, for a mount namespace", errNoNamespace)
	mkfs := testenv.Debian(t, "mkfs."+fs.name, fs.tools)
	d := disk{filepath.Join(must.Get(filepath.EvalSymlinks(t.TempDir()))(t), "image"), t.TempDir()}
	must.OK(t, os.WriteFile(d.image, nil, 0o600))
	must.OK(t, os.Truncate(d.image, imageBytes))
	must.OK(t, system(mkfs, "-q", d.image))
	need(t, "loop devices and a kernel with "+fs.name, d.mount())
	t.Cleanup(func() { must.OK(t, unix.Unmount(d.dir, unix.MNT_DETACH)) })
	return d
}

func (d disk) mount() error { return system("mount", "-o", "loop", d.image, d.dir) }

// remount mounts the disk again after shutDown, which replays its journal.
func (d disk) remount(t *testing.T) {
	t.Helper()
	// A process that another test is starting can hold a descriptor for a moment.
	cluster.Eventually(t, limit, func() error { return unix.Unmount(d.dir, 0) })
	must.OK(t, d.mount())
}

// control calls f with a descriptor of the file system. It returns an error instead if the descriptor
// belongs to anything but the image, so that no mistake can shut down a disk of the machine.
func (d disk) control(f func(fd int) error) error {
	root, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(root.Fd()), &st); err != nil {
		return err
	}
	image, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil || strings.TrimSuffix(string(image), "\n") != d.image {
		return errors.Join(fmt.Errorf("%s is not on the image %s", d.dir, d.image), err)
	}
	return f(int(root.Fd()))
}

// shutDown drops all that the kernel has not written. Further calls to the file system fail.
func (d disk) shutDown() error {
	return d.control(func(fd int) error { return unix.IoctlSetPointerInt(fd, ioctlShutdown, noLogFlush) })
}

// flush makes all files durable.
func (d disk) flush() error { return d.control(unix.Syncfs) }

// fill takes all free blocks, including those that only root may use. free returns them.
func (d disk) fill() error {
	return d.control(func(dir int) error {
		fd, err := unix.Openat(dir, fillerName, unix.O_CREAT|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		for end, size := int64(0), int64(imageBytes); size >= 1024; {
			switch err := unix.Fallocate(fd, 0, end, size); err {
			case nil:
				end += size
			case unix.ENOSPC:
				size /= 2
			case unix.EINTR:
			default:
				return err
			}
		}
		return nil
	})
}

// free undoes fill. XFS would free the blocks of a deleted file only later.
func (d disk) free() error {
	return errors.Join(os.Truncate(filepath.Join(d.dir, fillerName), 0), d.flush())
}

// commitJournal acts as another program that calls fsync. That makes the names and sizes of all files
// durable, but not their data.
func (d disk) commitJournal() error {
	f, err := os.CreateTemp(d.dir, "neighbour")
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

package recovery

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// TestFrozenBackupDisk stops a member whose backup disk hangs. The kernel keeps its process, but another one can
// use its ports and its data directory.
func TestFrozenBackupDisk(t *testing.T) {
	image, disk := filepath.Join(t.TempDir(), "image"), t.TempDir()
	system := func(name string, args ...string) error {
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", name, err, out)
		}
		return nil
	}
	testenv.Debian(t, "fsfreeze", "util-linux")
	must.Get(0, system(testenv.Debian(t, "mkfs.ext4", "e2fsprogs"), "-q", image, "200M"))(t)
	if err := system("mount", "-o", "loop", image, disk); err != nil {
		t.Skip("needs root and loop devices:", err)
	}
	t.Cleanup(func() { must.Get(0, system("umount", disk))(t) })
	old := cluster.New(t, 1, "--backup-dir", disk, "--backup-interval", "1s").Members[0]
	must.Get(connect(t, old.ClientURL).Put(t.Context(), "k", "v"))(t)
	must.Get(0, system("fsfreeze", "--freeze", disk))(t)
	t.Cleanup(func() { must.Get(0, system("fsfreeze", "--unfreeze", disk))(t) })
	cluster.Eventually(t, limit, func() error {
		for _, path := range must.Get(filepath.Glob(fmt.Sprintf("/proc/%d/task/*/wchan", old.Pid())))(t) {
			if function, _ := os.ReadFile(path); strings.Contains(string(function), "rwsem") { // the thread may have ended
				return nil
			}
		}
		return errors.New("no thread waits for the frozen disk")
	})

	must.Get(0, syscall.Kill(old.Pid(), syscall.SIGTERM))(t)
	next := cluster.NewMember(t, old.Name)
	next.Dir, next.ClientURL, next.PeerURL = old.Dir, old.ClientURL, old.PeerURL
	cluster.Eventually(t, limit, func() error {
		if log := old.Log(); !strings.Contains(log, "the disk with the backups hangs") {
			return errors.New("the log does not name the disk")
		}
		next.Kill()
		must.Get(0, next.Start())(t)
		return next.WaitReady(limit)
	})
	if got := must.Get(connect(t, next.ClientURL).Get(t.Context(), "k"))(t); got.Count != 1 {
		t.Error("the key is missing")
	}
}

package datadir

import (
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/vfs"
)

func TestLockOfAnotherUser(t *testing.T) {
	var plan vfs.Plan
	plan.Add(vfs.Fault{Op: vfs.OpLock, Err: os.ErrPermission})
	if _, err := (Dir{Root: "d", FS: vfs.WithFaults(vfs.NewMem(), &plan)}).Lock(); err == nil || !strings.Contains(err.Error(), "chown -R") {
		t.Fatalf("error is %v", err)
	}
}

package datadir

import (
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/simfs"
)

func TestLockOfAnotherUser(t *testing.T) {
	var plan simfs.Plan
	plan.Add(simfs.Fault{Op: simfs.OpLock, Err: os.ErrPermission})
	if _, err := (Dir{Root: "d", FS: simfs.WithFaults(simfs.NewMem(), &plan)}).Lock(); err == nil || !strings.Contains(err.Error(), "chown -R") {
		t.Fatalf("error is %v", err)
	}
}

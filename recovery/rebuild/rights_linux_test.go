package rebuild

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

// needCapabilities skips the test unless root can give up only its right to write.
func needCapabilities(t *testing.T) {
	for _, capability := range []uintptr{unix.CAP_DAC_READ_SEARCH, unix.CAP_SETUID, unix.CAP_SETGID} {
		if has, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, capability, 0, 0, 0); has != 1 {
			needRoot(t, errors.New("a capability is missing"))
		}
	}
}

// At each step of a rebuild in turn, a directory of the member becomes a link to the files of another member.
func TestLateLinksChangeNoOtherFiles(t *testing.T) {
	testenv.SkipLong(t)
	needCapabilities(t)
	d := datadir.Dir{Root: t.TempDir()}
	d.WAL = filepath.Join(d.Root, "wal")
	needRoot(t, service.give(d.Root, d.Root))
	putEmbedded(t, d)
	pristine := t.TempDir()
	linkTree(t, d.Root, pristine)
	other, _ := stoppedMember(t)
	before := filesBelow(t, other.Root)
	root := ownerOfFile(must.Get(os.Stat(other.Root))(t))
	for link, target := range map[string]string{filepath.Join(d.Root, layout.NewMember): other.Root, d.WAL: other.WALDir()} {
		for step, reached := 0, true; reached; step++ {
			linkTree(t, pristine, d.Root)
			must.OK(t, service.give(d.Root, d.Root))
			reached = false
			plan := new(simfs.Plan)
			plan.Add(simfs.Fault{Op: changing, After: step, Hook: func(simfs.Op, string) {
				if !reached {
					reached = true
					// At the first step, there is no staged directory yet.
					_ = os.Rename(link, link+".away")
					must.OK(t, os.Symlink(target, link))
				}
			}})
			d.FS = simfs.WithFaults(&volatile{FS: vfs.OS()}, plan)
			_, err := Rebuild(t.Context(), machineAt(d, nil), Options{Force: true})
			if after := filesBelow(t, other.Root); !slices.Equal(before, after) || !reached && err != nil {
				t.Fatalf("%s at step %d: got %v, and the other member has %q", link, step, err, after)
			}
			checkOwner(t, other.Root, root)
		}
	}
}

// An archive or a certificate may be readable only for root.
func TestOwnerReadsAsRoot(t *testing.T) {
	needCapabilities(t)
	needRoot(t, os.Chown(t.TempDir(), service.uid, service.gid))
	path := filepath.Join(t.TempDir(), "private")
	write := func() error { return os.WriteFile(path, nil, 0o600) }
	must.OK(t, write(), service.act(func() error {
		_, err := os.ReadFile(path)
		return err
	}))
	if err := service.act(write); !errors.Is(err, os.ErrPermission) {
		t.Errorf("a write as the owner: got %v", err)
	}
	must.OK(t, write())
}

package rebuild

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestMountsInTheMemberAreNotMoved(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	for point, step := range map[string]string{"member/wal": "--wal-dir", "member/snap": "copy", "member": "copy", ".": ""} {
		d, s := stoppedMember(t)
		path := filepath.Join(d.Root, point)
		testenv.BindMount(t, path, path, false)
		before := filesBelow(t, d.Root)
		// The settings may name the directory by a link.
		link := datadir.Dir{Root: filepath.Join(t.TempDir(), "link")}
		must.OK(t, os.Symlink(d.Root, link.Root))
		_, previewed := Rebuild(t.Context(), machineAt(link, nil), Options{Force: true, DryRun: true})
		_, rebuilt := Rebuild(t.Context(), machineAt(link, nil), Options{Force: true})
		_, rejoined := Rejoin(t.Context(), machineAt(link, rebuiltFrom(s, s.Index)), RejoinOptions{Force: true})
		for _, err := range []error{previewed, rejoined, rebuilt} {
			text := fmt.Sprint(err)
			if named := strings.Contains(text, point+" is a mount point") && strings.Contains(text, step); step != "" && !named {
				t.Errorf("with a mount at %s: %v", point, err)
			} else if step == "" && err != nil {
				t.Errorf("with a mount at the data directory: %v", err)
			}
		}
		if step != "" && !slices.Equal(before, filesBelow(t, d.Root)) {
			t.Errorf("with a mount at %s, the files have changed", point)
		}
		must.OK(t, syscall.Unmount(path, 0))
	}
}

func TestWALDirThatLeadsIntoTheMember(t *testing.T) {
	d, _ := stoppedMember(t)
	link := filepath.Join(t.TempDir(), "wal")
	must.OK(t, os.Symlink(d.WALDir(), link))
	d.WAL = link
	before := filesBelow(t, d.Root)
	_, err := Rebuild(t.Context(), machineAt(d, nil), Options{Force: true})
	if !strings.Contains(fmt.Sprint(err), "which this command renames") || !slices.Equal(before, filesBelow(t, d.Root)) {
		t.Errorf("got %v, want a refusal that changes nothing", err)
	}
}

func TestArchiveWithoutItsVolumeIsNotEmpty(t *testing.T) {
	d, _ := stoppedMember(t)
	point, record := t.TempDir(), filepath.Join(d.Member(), layout.ArchiveVolume)
	must.OK(t, os.WriteFile(record, []byte(point+"\n"+point+"\n"), 0o600))
	run := func(o Options) error {
		o.Archive = must.Get(archive.Access{URL: point}.Open(nil))(t)
		_, err := Rebuild(t.Context(), machineAt(d, nil), o)
		return err
	}
	refused := func(o Options) {
		t.Helper()
		if err := run(o); !strings.Contains(fmt.Sprint(err), "not mounted") {
			t.Errorf("got %v, want a refusal that names the volume", err)
		}
	}
	refused(Options{Force: true})
	refused(Options{Target: archive.Target{Revision: 2}})
	must.OK(t, run(Options{Use: d.Root, Force: true}))
	// The record is now among the kept files.
	refused(Options{Force: true})
}

// busyStore answers its first listing, and then fails for a minute.
type busyStore struct {
	archive.Store
	until time.Time
}

func (s *busyStore) List(context.Context, string, string) iter.Seq2[archive.Object, error] {
	return func(yield func(archive.Object, error) bool) {
		if s.until.IsZero() {
			s.until = time.Now().Add(time.Minute)
		} else if time.Now().Before(s.until) {
			yield(archive.Object{}, archive.Temporary(errors.New("busy")))
		}
	}
}

func TestListingOutlastsBusyArchive(t *testing.T) {
	d, _ := stoppedMember(t)
	synctest.Test(t, func(t *testing.T) {
		retried := false
		plan, err := Rebuild(t.Context(), machineAt(d, nil), Options{
			Archive:  &archive.Archive{Store: new(busyStore), Location: "busy"},
			Retrying: func(error) { retried = true },
			Force:    true,
			DryRun:   true,
		})
		must.OK(t, err)
		if s := plan.Sources[len(plan.Sources)-1]; !retried || !s.Empty {
			t.Errorf("retried is %v, and the archive has the problem %q", retried, s.Problem)
		}
	})
}

func TestRefusingMemberIsNoMissingCluster(t *testing.T) {
	_, err := findCluster(new(Source), []peer{{url: "https://m1:2380", unclear: "tls: bad certificate"}})
	if text := fmt.Sprint(err); !strings.Contains(text, "bad certificate") || strings.Contains(text, "coordd rebuild") {
		t.Errorf("got %v", err)
	}
}

package userfile

import (
	"fmt"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestPathsIntoContainer(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	dir := RealPath(t.TempDir())
	volume := dir + "/volume"
	must.OK(t, os.MkdirAll(volume+"/both", 0o700), os.Mkdir(volume+"/outside", 0o700))
	root := testenv.ContainerMount(t, volume)
	inside := root + volume
	must.OK(t,
		os.Mkdir(inside+"/both", 0o700),
		os.Mkdir(inside+"/inside", 0o700),
		os.WriteFile(inside+"/file", nil, 0o600),
		os.Symlink("../file", inside+"/both/link"),
		os.Symlink("inside", inside+"/link"),
		os.Symlink(volume+"/outside", inside+"/absolute"),
		os.Symlink(inside, dir+"/link"),
	)
	for path, want := range map[string]string{
		inside + "/both":         inside + "/both",
		inside + "/inside":       inside + "/inside",
		inside + "/outside":      inside + "/outside",
		inside + "/both/new/new": inside + "/both/new/new",
		inside + "/both/link":    inside + "/file",
		inside + "/link/new":     inside + "/inside/new",
		dir + "/link/both":       inside + "/both",
		// The kernel begins an absolute link at the root of the caller.
		inside + "/absolute": volume + "/outside",
		// This is the same directory for both processes, but has other files below it.
		root + dir:                        root + dir,
		"/proc/self/root" + dir + "/link": inside,
		"/proc/self/root" + dir + "/new":  dir + "/new",
	} {
		if got := RealPath(path); got != want {
			t.Errorf("%s is resolved to %s, want %s", path, got, want)
		}
	}
	for path, want := range map[string]bool{root: true, "/proc/self/root": false, inside + "/link": false, dir: false} {
		if Opaque(path) != want {
			t.Errorf("%s: opaque is %t", path, !want)
		}
	}
	t.Chdir(inside + "/both")
	must.Get(os.Stat(CurrentWorkDir().Abs("link")))(t)
	if !same(FollowLinks("link"), inside+"/file") || FollowLinks("link") == "link" {
		t.Errorf("a relative link is resolved to %s", FollowLinks("link"))
	}
}

// The text of /proc/PID/fd/N names a link that leads back to it.
func TestCircleOfTexts(t *testing.T) {
	name := RealPath(t.TempDir()) + "/file"
	f := must.Get(os.Create(name))(t)
	defer f.Close()
	descriptor := fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd())
	must.OK(t, os.Remove(name), os.Symlink(descriptor, name+" (deleted)"))
	if got := FollowLinks(descriptor); !same(got, descriptor) {
		t.Errorf("%s is resolved to %s", descriptor, got)
	}
}

func TestWorkingDirectoryBelowLaterMount(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	dir := t.TempDir()
	t.Chdir(dir)
	must.OK(t, os.WriteFile("file", nil, 0o600))
	testenv.BindMount(t, t.TempDir(), dir, false)
	must.Get(os.Stat(CurrentWorkDir().Abs("file")))(t)
}

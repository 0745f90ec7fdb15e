package render_test

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestMountedFile(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	s := newSite(t, "new", "new")
	s.save("1.conf", "")
	s.save("2.conf", "old")
	s.save("source", "old")
	must.OK(t, unix.Mount("source", "1.conf", "", unix.MS_BIND, ""))
	s.wantError(s.once(), "1.conf", "mount its directory instead")
	s.wantFile("2.conf", "old")
	must.OK(t, unix.Unmount("1.conf", 0))
}

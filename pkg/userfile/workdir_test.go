//go:build unix

package userfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

func TestPathsThroughLinks(t *testing.T) {
	root := RealPath(t.TempDir())
	must.OK(t, os.MkdirAll(root+"/a/b", 0o700), os.Symlink("a/b", root+"/link"), os.Symlink("nowhere", root+"/dangling"))
	must.OK(t, os.WriteFile(root+"/a/file", nil, 0o600))
	t.Chdir(root + "/link")
	d := CurrentWorkDir()
	logical := must.Get(filepath.Abs("../file"))(t)
	t.Chdir("/")
	must.Get(os.Stat(d.Abs("../file")))(t)
	must.Get(os.Stat(d.Abs("../../link/../file")))(t)
	for _, c := range []struct{ got, want string }{
		{d.Abs(""), ""},
		{d.Abs("/x/../y"), "/x/../y"},
		{d.Abs("./x"), root + "/a/b/x"},
		{WorkDir{}.Abs("x"), "x"},
		{d.Logical("../file"), logical},
		{RealPath(root + "/link/new/data"), root + "/a/b/new/data"},
		{RealPath(root + "/dangling/data"), root + "/dangling/data"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

func TestSocketInDeepDirectory(t *testing.T) {
	deep := filepath.Join(t.TempDir(), strings.Repeat("d", maxSocketPath))
	must.OK(t, os.Mkdir(deep, 0o700))
	t.Chdir(deep)
	d := CurrentWorkDir()
	if got, err := d.Socket("socket"); got != "socket" {
		t.Errorf("in the directory: %q, %v", got, err)
	}
	t.Chdir("/")
	if got, err := d.Socket("socket"); err == nil {
		t.Errorf("in another directory: %q", got)
	}
	if got, err := d.Socket("@abstract"); got != "@abstract" {
		t.Errorf("without a file: %q, %v", got, err)
	}
}

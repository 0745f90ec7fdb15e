//go:build linux

package datadir_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
)

// No member is created, opened or recovered in the place of a disk that is not mounted.
func TestMissingMount(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	dir, etc := t.TempDir(), t.TempDir()
	make := func(name string) string {
		path := filepath.Join(dir, name)
		if err := os.Mkdir(path, 0o700); err != nil {
			t.Fatal(err)
		}
		return path
	}
	missing, mounted, manual, plain, disk := make("missing disk"), make("mounted"), make("manual"), make("plain"), make("disk")
	outer, memory := make("outer"), make("memory")
	inner := make("outer/inner")
	if err := os.Symlink(missing, filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	table := "# a comment\n\n/dev/sda1 / ext4 defaults 0 1\n/dev/sda2 none swap sw 0 0\n" +
		"UUID=1 " + strings.ReplaceAll(missing, " ", `\040`) + "/ ext4 defaults,nofail 0 2\n" +
		"UUID=2 " + mounted + " ext4 defaults 0 2\n" +
		"UUID=3 " + manual + " ext4 noauto 0 2\n" +
		"UUID=4 " + outer + " ext4 defaults,nofail 0 2\n" +
		"tmpfs " + memory + " tmpfs defaults 0 0\n"
	if err := os.WriteFile(filepath.Join(etc, "fstab"), []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	testenv.BindMount(t, disk, mounted, false)
	testenv.BindMount(t, disk, inner, false) // not in the table
	testenv.BindMount(t, etc, "/etc", false)
	for name, refused := range map[string]bool{
		missing: true, missing + "/coordd": true, dir + "/link/a/b": true,
		mounted: false, mounted + "/coordd": false, manual + "/coordd": false, plain: false, missing + "2": false,
		outer + "/coordd": true, inner: false, inner + "/coordd": false, memory + "/coordd": false,
	} {
		err := datadir.Dir{Root: name}.Make()
		if refused != (err != nil) || refused && !strings.Contains(err.Error(), "not mounted") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := (datadir.Dir{Root: plain + "/a", WAL: missing + "/wal"}).Make(); err == nil {
		t.Error("the disk of the WAL is missing")
	}
	if left, err := os.ReadDir(missing); err != nil || len(left) > 0 {
		t.Errorf("the mount point contains %v, %v", left, err)
	}
	if err := os.MkdirAll(missing+"/old/member", 0o700); err != nil { // created before the disk was added to the table
		t.Fatal(err)
	}
	old := datadir.Dir{Root: missing + "/old"}
	for _, err := range []error{old.Make(), old.RestoreWith(nil, datadir.Options{})} {
		if err == nil || !strings.Contains(err.Error(), "line 5 of /etc/fstab") {
			t.Errorf("an old copy: %v", err)
		}
	}
}

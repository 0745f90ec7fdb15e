//go:build linux

package archive

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestPlaceThatIsNotWhole(t *testing.T) {
	const log = "0000000000000008/log/"
	for _, c := range []struct {
		file, want string
		used       bool
	}{
		{"lost+found/a", "", false}, {"probe-1f", "", false}, {".parts/1", "", false},
		{"README", "", true}, {log + "00000000000000000005-0000000a-1-0000000b-0-0.sha256", "", true},
		{"README", "not empty", false}, {"archive/" + log + "a", "not empty", false},
		{"0000000000000099/base/.DS_Store", "no backups in the folder 0000000000000099", true},
		{log + ".00000000000000000009-0000000a-5-0000000b-0-0.Xy12ab", "unfinished", true},
	} {
		s := newSide(t)
		if c.used {
			s.successor()
		}
		must.OK(t, os.MkdirAll(filepath.Dir(s.path(c.file)), 0o700))
		must.OK(t, os.WriteFile(s.path(c.file), nil, 0o600))
		if _, err := s.a.LoadWhole(t.Context()); c.want == "" {
			must.OK(t, err)
		} else {
			wantError(t, err, c.want)
		}
	}
}

func TestMissingVolume(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	point, etc := t.TempDir(), t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(etc, "fstab"), []byte("LABEL=b "+point+" ext4 nofail 0 0\n"), 0o600))
	testenv.BindMount(t, etc, "/etc", false)
	testenv.BindMount(t, point, point, false) // as systemd does for ReadWritePaths
	a, err := Access{URL: point + "/prod"}.Open(nil)
	must.OK(t, err)
	_, err = a.LoadWhole(t.Context())
	wantError(t, err, "not mounted", "line 1 of /etc/fstab")
	must.OK(t, syscall.Unmount(point, 0))
	must.OK(t, os.Remove(filepath.Join(etc, "fstab"))) // a volume that was seen needs no line there
	record := filepath.Join(t.TempDir(), "late", "volume")
	failures := 0
	a.RecordVolumeIn(record, func(error) { failures++ })
	for range 2 {
		must.OK(t, syscall.Mount("tmpfs", point, "tmpfs", 0, ""))
		must.OK(t, a.CheckVolume(t.Context()))
		must.OK(t, a.CheckVolume(t.Context()))
		must.OK(t, os.MkdirAll(filepath.Dir(record), 0o700)) // the next check can write the file
		must.OK(t, syscall.Unmount(point, 0))
		wantError(t, (&Survey{Archive: a}).Check(t.Context(), Position{}).Problem, point, "not mounted")
	}
	if failures != 1 {
		t.Errorf("%d failed writes were reported", failures)
	}
	for url, mounted := range map[string]bool{a.Location: false, t.TempDir(): true} {
		restarted, err := Access{URL: url}.Open(nil)
		must.OK(t, err)
		own := filepath.Join(t.TempDir(), "member")
		must.OK(t, os.CopyFS(own, os.DirFS(filepath.Dir(record))))
		restarted.RecordVolumeIn(filepath.Join(own, "volume"), func(err error) { t.Error(err) })
		if err := restarted.CheckVolume(t.Context()); (err == nil) != mounted {
			t.Errorf("after a restart with %s: %v", url, err)
		}
	}
	must.OK(t, os.Remove(point))
	wantError(t, a.CheckVolume(t.Context()), "not mounted")
}

// Root reads the record for a rebuild, and the member's user may have replaced it.
func TestVolumeRecordMustBeRegular(t *testing.T) {
	root, dir := t.TempDir(), t.TempDir()
	file, link, pipe := filepath.Join(dir, "file"), filepath.Join(dir, "link"), filepath.Join(dir, "pipe")
	must.OK(t, os.WriteFile(file, []byte(root+"\n"+dir+"\n"), 0o600), os.Symlink(file, link), syscall.Mkfifo(pipe, 0o600))
	for record, used := range map[string]bool{file: true, link: false, pipe: false} {
		a := must.Get(Access{URL: root}.Open(nil))(t)
		a.ReadVolumeFrom(record)
		if err := a.CheckVolume(t.Context()); (err != nil) != used {
			t.Errorf("with %s: %v", record, err)
		}
	}
}

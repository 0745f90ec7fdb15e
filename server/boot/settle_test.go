package boot

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/coordd/coordd/cluster/founding"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// A member is killed between renaming its founding state and syncing the directory. Its next start answers others
// with that state, so a power cut must not undo it.
func TestFoundingStateIsDurableBeforeAnswers(t *testing.T) {
	t.Parallel()
	cfg, disk, faults := founder(t), simfs.NewMem(), new(simfs.Plan)
	cfg.Join, cfg.Expect, cfg.Network, cfg.Dir.FS = cfg.PeerURLs, 1, new(alone), simfs.WithFaults(disk, faults)
	faults.Add(simfs.Fault{Op: simfs.OpRename, Path: "founding", Hook: func(simfs.Op, string) {
		faults.Add(simfs.Fault{Op: simfs.OpSyncDir, Err: syscall.EIO})
	}})
	if _, err := start(t, cfg); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	disk = disk.Kill()
	id := func(disk vfs.FS) uint64 {
		id, err := founding.StoredID(disk, cfg.Dir.WALDir())
		must.OK(t, err)
		return uint64(id)
	}
	want := id(disk)
	if want == 0 || id(disk.Crash(nil)) != 0 {
		t.Fatal("the rename was not interrupted, so this test shows nothing")
	}
	var durable uint64
	cfg.Dir.FS, cfg.Network = disk, &alone{answering: func() { durable = id(disk.Crash(nil)) }}
	if startOnce(t, cfg); durable != want {
		t.Errorf("the member answers as %x, but a power cut would leave the id %x", want, durable)
	}
}

// What a killed process has written to the data file, and the names that it has changed, survive a power cut
// after the next start.
func TestSettle(t *testing.T) {
	t.Parallel()
	for _, walDir := range []string{"", "/elsewhere"} {
		disk := simfs.NewMem()
		d := datadir.Dir{Root: "/data", WAL: walDir, FS: disk}
		must.OK(t, errors.Join(disk.MkdirAll(d.Snap()), disk.MkdirAll(d.WALDir())))
		must.OK(t, settle(d, disk)) // without a data file
		db, err := disk.Create(d.Data())
		must.OK(t, errors.Join(err, disk.SyncDir("/"), disk.SyncDir(d.Root), disk.SyncDir(d.Snap())))
		_, err = db.WriteAt([]byte("commit"), 0)
		must.OK(t, err)
		want := map[string]int64{d.Data(): 6}
		for _, dir := range []string{d.Member(), d.WALDir()} {
			path := filepath.Join(dir, "new")
			_, err := disk.Create(path)
			must.OK(t, err)
			want[path] = 0
		}

		disk = disk.Kill()
		d.FS = disk
		must.OK(t, settle(d, disk))
		for path, size := range want {
			if info, err := disk.Crash(nil).Stat(path); err != nil || info.Size != size {
				t.Errorf("%s has %d bytes, want %d: %v", path, info.Size, size, err)
			}
		}
	}
}

package boot

import (
	"bytes"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/snap"
	"github.com/coordd/coordd/wal"
)

// A received snapshot at which the WAL begins is as important as the data file.
func TestDamageOfReceivedSnapshot(t *testing.T) {
	t.Parallel()
	for _, suffix := range []string{".db", ".meta"} {
		for name, change := range map[string]func([]byte) []byte{
			"bit":   func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
			"zeros": func(b []byte) []byte { clear(b[:min(512, len(b))]); return b },
			"cut":   func(b []byte) []byte { return b[:len(b)/2] },
		} {
			cfg := founder(t)
			cfg.WAL.UnsafeNoSync, cfg.Snaps.UnsafeNoSync, cfg.KeepDamagedMember = true, true, true
			s := must.Get(start(t, cfg))(t)
			pos, data := wal.Position{Index: 1000, Term: 2}, must.Get(os.ReadFile(cfg.Dir.Data()))(t)
			must.OK(t, s.Snaps.Save(t.Context(), snap.Header{Position: pos, Size: int64(len(data))}, bytes.NewReader(data)))
			must.OK(t, s.Log.Reset(pos, nil))
			path := strings.TrimSuffix(must.Get(s.Snaps.Find(pos))(t), ".db") + suffix
			must.OK(t, s.Close())
			must.OK(t, os.WriteFile(path, change(must.Get(os.ReadFile(path))(t)), 0o600))
			if _, err := start(t, cfg); !damaged(err) || !strings.Contains(err.Error(), path[:len(path)-len(suffix)]) {
				t.Errorf("%s in %s: %v", name, suffix, err)
			}
		}
	}
}

// Of the errors of a device, only a failed read shows that contents are lost.
func TestErrorsOfTheDevice(t *testing.T) {
	for op, want := range map[string]bool{"read": true, "open": false, "write": false, "sync": false} {
		if got := damaged(&fs.PathError{Op: op, Path: "file", Err: syscall.EIO}); got != want {
			t.Errorf("%s is damage: %t", op, got)
		}
	}
}

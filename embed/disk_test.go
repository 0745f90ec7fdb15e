package embed_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/embed"
)

// TestSmallStoreOnDisk checks the size of all files of a store with little data, while it runs and
// after a restart.
func TestSmallStoreOnDisk(t *testing.T) {
	cfg := embed.NewConfig()
	cfg.Dir = t.TempDir()
	for range 2 {
		node, err := embed.Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close() // the second call returns the same error
		if err := node.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		for range 20 {
			if _, err := node.Client().Put(t.Context(), "greeting", "hello"); err != nil {
				t.Fatal(err)
			}
		}
		if size := diskUse(t, cfg.Dir); size > 1_000_000 {
			t.Errorf("a running store with one key takes %d bytes on disk", size)
		}
		if err := node.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if size := diskUse(t, cfg.Dir); size > 1_000_000 {
		t.Errorf("a closed store with one key takes %d bytes on disk", size)
	}
}

// diskUse returns the sum of the sizes of all files below dir.
func diskUse(t *testing.T, dir string) int64 {
	t.Helper()
	var sum int64
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if errors.Is(err, fs.ErrNotExist) { // a running member has renamed a temporary file
			return nil
		}
		if err == nil {
			sum += info.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

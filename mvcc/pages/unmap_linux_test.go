package pages

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// After adviseDone, munmap finds no page in the map, and the contents are unchanged.
func TestAdviseDone(t *testing.T) {
	path, want := filepath.Join(t.TempDir(), "db"), bytes.Repeat([]byte("x"), unmapStep+5000)
	must.OK(t, os.WriteFile(path, want, 0o600))
	f, err := os.Open(path)
	must.OK(t, err)
	defer f.Close()
	data, unmap, err := mapFile(f, int64(len(want)))
	must.OK(t, err)
	defer unmap()
	resident := func() (kB int) {
		maps, _ := os.ReadFile("/proc/self/smaps")
		_, rest, _ := strings.Cut(string(maps), path)
		_, rest, _ = strings.Cut(rest, "Rss:")
		_, _ = fmt.Sscan(rest, &kB)
		return kB
	}
	if !bytes.Equal(data, want) {
		t.Fatal("the map differs from the file")
	}
	if resident() == 0 {
		t.Skip("the system does not tell which pages are mapped")
	}
	if adviseDone(data); resident() != 0 || !bytes.Equal(data, want) {
		t.Error("pages are still mapped, or have changed")
	}
}

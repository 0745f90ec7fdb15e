package cli

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

// Progress is one line, which the next update replaces.
func TestProgress(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "terminal"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	p := NewKeyProgress(&cobra.Command{}, "written")
	if p.Out != nil {
		t.Error("shows progress without a terminal")
	}
	p.Out = f
	for _, done := range []int64{1000, 5000} {
		p.last = p.last.Add(-ProgressPause)
		p.begin = time.Now().Add(-time.Hour)
		p.Update(done, 10_000)
	}
	p.last = time.Now().Add(time.Hour)
	p.Update(9000, 10_000) // too early
	p.End()
	want := "\r\x1b[K 10 %  1,000 of 10,000 keys written  0/s\r\x1b[K 50 %  5,000 of 10,000 keys written  1/s\r\x1b[K"
	if b, err := os.ReadFile(f.Name()); err != nil || string(b) != want {
		t.Errorf("%q, %v", b, err)
	}
}

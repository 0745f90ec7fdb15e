package manual

import (
	"testing"

	"github.com/coordd/coordd/tests/cluster"
)

func TestDrill(t *testing.T) {
	eachSection(t, "docs/backup.md", func(t *testing.T, s section) {
		archive := t.TempDir()
		c := cluster.New(t, 1, "--unsafe-no-fsync", "--backup-url", archive)
		x := newTerminal(t, c.Members[0].ClientURL, "/backup/coordd", archive)
		x.follow(block{"sh", "coordd put app/mode live\nuntil coordd backup verify /backup/coordd --rev 2; do sleep 0.2; done"})
		x.follow(s.blocks...)
	})
}

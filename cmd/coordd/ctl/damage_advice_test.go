package ctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Both commands that read a stopped member give the same way out of damage, and neither advises a replacement.
func TestAdviceForDamagedFiles(t *testing.T) {
	testenv.SkipLong(t)
	for _, file := range []string{"WAL", "data file"} {
		check := func(l *lab) {
			d := datadir.Dir{Root: l.path("m1")}
			l.found("m1")
			l.write(3, 2000, time.Second)
			l.stop("m1")
			if file == "WAL" {
				l.damage(must.Get(filepath.Glob(filepath.Join(d.WALDir(), "*.wal")))(l.t)[0])
			} else {
				l.damage(d.Data())
			}
			expect := func(want string) {
				l.t.Helper()
				for _, command := range []string{"check data ", "doctor --data-dir "} {
					out, _ := l.run(command + d.Root)
					out = strings.Join(strings.Fields(out), " ")
					if !strings.Contains(out, want) || strings.Contains(out, "add it again") || strings.Contains(out, "replace the member") {
						l.t.Errorf("%s, %s: want %q and no replacement, got %s", file, command, want, out)
					}
				}
			}
			expect("Check the disk, and start the member")
			must.OK(l.t, os.WriteFile(d.Data()+".damaged", nil, 0o600))
			expect("*.damaged. Replace the disk. If the disk is healthy, move these files")
			must.OK(l.t, d.OldFiles().Mark())
			expect("coordd remove-damaged --data-dir " + d.Root)
			l.want("remove-damaged "+d.Root, 128, "with --data-dir")
			l.want("overrule --data-dir "+d.Root, 1, "coordd backup choose")
		}
		t.Run(file, func(t *testing.T) { inLab(t, check) })
	}
}

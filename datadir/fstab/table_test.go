package fstab

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// spellings are lines with their mount points. That is "" if mount skips the line.
var spellings = map[string]string{
	"LABEL=a /data ext4 defaults 0 2":         "/data",
	"LABEL=a /data ext4":                      "/data",
	"LABEL=a /data ext4 ro":                   "/data",
	"LABEL=a /data ext4 ro +1":                "/data",
	" \tLABEL=a\t/data  ext4 ro 0 2\r":        "/data",
	"LABEL=a /data ext4 ro 0 2 # noauto":      "/data",
	"\ufeffLABEL=a /data ext4":                "/data",
	`LABEL=a /my\040data\011\134 ext4`:        "/my data\t\\",
	`LABEL=a /a\04\089\501\134040\000b ext4`:  `/a\04\089A\040`,
	"LABEL=a /a\u00a0b\v#\xff ext4":           "/a\u00a0b\v#\xff",
	`LABEL=a "/data" ext4`:                    `"/data"`,
	"LABEL=a /data":                           "",
	"  #LABEL=a /data ext4":                   "",
	"LABEL=a /data ext4 ro # comment":         "",
	"LABEL=a /data ext4 ro 0 2#":              "",
	"LABEL=a /my data ext4 ro 0 2":            "",
	"LABEL=a /data ext4 defaults, nofail 0 2": "",
}

func TestSpellings(t *testing.T) {
	for line, want := range spellings {
		for _, end := range []string{"", "\n"} {
			got := ""
			if valid, _ := parse(line + end); len(valid) > 0 {
				got = valid[0].point
			}
			if got != want {
				t.Errorf("%q has the mount point %q, want %q", line+end, got, want)
			}
		}
	}
}

func TestSameAsFindmnt(t *testing.T) {
	testenv.Debian(t, "findmnt", "util-linux")
	var text strings.Builder
	for line := range spellings {
		text.WriteString(line + "\n")
	}
	pieces := []string{" ", " ", "\t", " 0 ", " 1", "-2", "x", "/d", "#", `\040`, `\`, "\r", "\u00a0", " ro "}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 3000 {
		fmt.Fprintf(&text, "/dev/a /%d/", i)
		for range random.IntN(12) {
			text.WriteString(pieces[random.IntN(len(pieces))])
		}
		text.WriteString("\n")
	}
	file := filepath.Join(t.TempDir(), "fstab")
	must.OK(t, os.WriteFile(file, []byte(text.String()), 0o600))
	out := must.Get(exec.Command("findmnt", "--fstab", "--tab-file", file, "--raw", "--noheadings", "--output", "TARGET").Output())(t)
	valid, _ := parse(text.String())
	lines := strings.Split(text.String(), "\n")
	targets := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	for i := range min(len(valid), len(targets)) {
		want := must.Get(strconv.Unquote(`"` + strings.ReplaceAll(targets[i], `"`, `\"`) + `"`))(t)
		if valid[i].point != want {
			t.Fatalf("got %q, where findmnt has %q, in the lines %q", valid[i].point, want, lines[max(0, valid[i].line-5):valid[i].line])
		}
	}
	if len(valid) != len(targets) {
		t.Errorf("got %d lines, and findmnt has %d", len(valid), len(targets))
	}
}

func TestLineIsNamedWithoutPasswords(t *testing.T) {
	valid, _ := parse("\n//files/a /a cifs password=hunter2\nftp://me:hunter2@files /b fuse\nme@files:/c /c fuse.sshfs")
	want := "[line 2 of /etc/fstab (//files/a /a cifs) line 3 of /etc/fstab (ftp://me@files /b fuse) line 4 of /etc/fstab (me@files:/c /c fuse.sshfs)]"
	if got := fmt.Sprint(valid); got != want {
		t.Errorf("got %s", got)
	}
}

// No text hides a later line, and the advice to comment out the named line removes exactly that line.
func FuzzTables(f *testing.F) {
	for line := range spellings {
		f.Add(line, mountInfo("1 8:2 / /data; 2 8:1 /data /data"))
	}
	f.Fuzz(func(t *testing.T, table, mounts string) {
		table += "\nLABEL=last /last ext4\n"
		valid, _ := parse(table)
		if len(valid) == 0 || valid[len(valid)-1].point != "/last" {
			t.Fatalf("the last line is not in %v", valid)
		}
		named, found := view{parseMounts(mounts), readTestLink}.missing(valid, "/data/coordd")
		if !found {
			return
		}
		lines := strings.Split(table, "\n")
		lines[named.line-1] = "#" + lines[named.line-1]
		rest, _ := parse(strings.Join(lines, "\n"))
		if len(rest) != len(valid)-1 || slices.Contains(rest, named) {
			t.Errorf("without %v, the table has %v", named, rest)
		}
	})
}

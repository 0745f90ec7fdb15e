package archtest

import (
	"testing"
	"testing/fstest"
)

func TestUnsupportedPackagesSaySo(t *testing.T) {
	for _, c := range []struct {
		file, comment string
		want          int
	}{
		{"wal/a.go", "// Package wal is a log.\n//\n// " + unsupportedMark, 0},
		{"wal/a.go", "// Package wal is a log.", 1},
		{"wal/a.go", "// " + unsupportedMark, 1},
		{"wal/internal/a.go", "// Package wal is a log.", 0},
		{"client/typed/a.go", "// Package wal is a log.", 0},
		{"client/keyspace/a.go", "// Package wal is a log.", 1},
		{"embed/new/a.go", "// Package wal is a log.", 1},
	} {
		tree, err := Load(fstest.MapFS{c.file: {Data: []byte(c.comment + "\npackage wal\n")}})
		if err != nil {
			t.Fatal(err)
		}
		found := 0
		supportedRule(tree, func(Finding) { found++ })
		if found != c.want {
			t.Errorf("%s with %q: %d findings, want %d", c.file, c.comment, found, c.want)
		}
	}
}

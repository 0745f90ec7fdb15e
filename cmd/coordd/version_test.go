package main

import (
	"runtime/debug"
	"testing"
)

func TestCommit(t *testing.T) {
	const (
		placeholder = "$Format:%H %ct$\n"
		hash, other = "0123456789abcdef0123456789abcdef01234567", "fedcba9876543210fedcba9876543210fedcba98"
		unknown     = "Not provided (built outside of its repository)"
	)
	for _, c := range []struct{ name, file, version, revision, modified, want string }{
		{"clone", placeholder, "v0.0.0-20260102030405-0123456789ab", hash, "false", "0123456"},
		{"clone at a tag", placeholder, "v0.1.0", hash, "false", "0123456"},
		{"changed clone", placeholder, "v0.1.0+dirty", hash, "true", "0123456-dirty"},
		{"go install of a commit", placeholder, "v0.0.0-20260102030405-0123456789ab", "", "", "0123456"},
		{"go install of a commit after a tag", placeholder, "v0.1.1-0.20260102030405-0123456789ab", "", "", "0123456"},
		{"go install of a tag", placeholder, "v0.1.0", "", "", "v0.1.0"},
		{"exported tree", hash + " 1767323045\n", "(devel)", "", "", "0123456"},
		{"exported tree in another repository", hash + " 1767323045\n", "(devel)", other, "true", "0123456"},
		{"make dist in a changed clone", hash + "-dirty 1767323045\n", "(devel)", "", "", "0123456-dirty"},
		{"copied tree", placeholder, "(devel)", "", "", unknown},
		{"no information", "", "", "", "", unknown},
	} {
		info := &debug.BuildInfo{
			Main:     debug.Module{Version: c.version},
			Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: c.revision}, {Key: "vcs.modified", Value: c.modified}},
		}
		if got := commit(c.file, info); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

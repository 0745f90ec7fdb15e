package main

import (
	_ "embed" // for commitFile
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/pkg/lazy"
)

// commitFile has the hash and the time of the commit if git archive or tools/dist has written them.
// In a clone and in a Go module, it has a placeholder.
//
//go:embed commit.txt
var commitFile string

var (
	// commitText matches a commit with the suffix for changed files. Its groups are the short form.
	commitText = lazy.Regexp(`^([0-9a-f]{7})[0-9a-f]*(-dirty)?\b`)
	// pseudoVersion matches the version of a module at a commit that has no tag.
	pseudoVersion = lazy.Regexp(`[-.]\d{14}-([0-9a-f]{7})[0-9a-f]{5}$`)
)

// printVersion prints the four lines of etcd's --version, which tools parse. The first has the
// version of etcd whose API this program serves. The version of coordd is in the second line or, if
// own is set, in an additional first line.
func printVersion(stdout, stderr io.Writer, own bool) int {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	sha := commit(commitFile, info)
	if own {
		fmt.Fprintf(stdout, "coordd Version: %s\n", embed.Version) // error ignored: the next write fails, too
	} else {
		sha += " (coordd Version: " + embed.Version + ")"
	}
	_, err := fmt.Fprintf(stdout, "etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n",
		embed.APIVersion, sha, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if err != nil {
		return fail(stderr, err)
	}
	return 0
}

// commit returns the short name of the commit from which the program was built. The file comes first,
// because an exported tree may be part of another repository, whose commit Go then records.
func commit(file string, info *debug.BuildInfo) string {
	var revision, changed string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			revision = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			changed = "-dirty"
		}
	}
	for _, text := range []string{file, revision + changed} {
		if m := commitText().FindStringSubmatch(text); m != nil {
			return m[1] + m[2]
		}
	}
	if m := pseudoVersion().FindStringSubmatch(info.Main.Version); m != nil {
		return m[1]
	}
	if tag := info.Main.Version; tag != "" && tag != "(devel)" {
		return tag // go install of a tag records no hash
	}
	return "Not provided (built outside of its repository)"
}

package releases

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// forUsers reports whether a file is part of the manual, of its programs, or of the tests that run them.
func forUsers(name string) bool {
	folders := []string{"docs/", "examples/", "tests/manual/"}
	return name == "README.md" ||
		path.Base(name) == "example_test.go" ||
		slices.ContainsFunc(folders, func(folder string) bool { return strings.HasPrefix(name, folder) })
}

// withPreviousManual returns a copy of the current source whose files for users are those of the previous release.
func withPreviousManual(t *testing.T) (dir string, examples []string) {
	dir = t.TempDir()
	add := func(source, name string) {
		content, err := os.ReadFile(filepath.Join(source, name))
		if errors.Is(err, fs.ErrNotExist) { // its deletion is not committed yet
			return
		}
		must.OK(t, err)
		must.OK(t, os.MkdirAll(filepath.Join(dir, path.Dir(name)), 0o755))
		must.OK(t, os.WriteFile(filepath.Join(dir, name), content, 0o755))
	}
	old := previous.source(t)
	for _, name := range lines(must.Get(output(root, "git", "ls-files", "--cached", "--others", "--exclude-standard"))(t)) {
		if !forUsers(name) {
			add(root, name)
		}
	}
	for _, name := range lines(must.Get(output(root, "git", "ls-tree", "-r", "--name-only", previous.commit))(t)) {
		if !forUsers(name) {
			continue
		}
		add(old, name)
		if path.Base(name) == "example_test.go" && !strings.HasPrefix(name, "tests/") {
			examples = append(examples, "./"+path.Dir(name))
		}
	}
	return dir, examples
}

// upgrade applies the upgrade steps of the intended breaks to the files in a directory.
func upgrade(t *testing.T, dir string) {
	edits := slices.Clone(movedTestTools)
	for _, b := range breaks {
		edits = append(edits, b.edits...)
	}
	for _, e := range edits {
		file := filepath.Join(dir, e.file)
		text := string(must.Get(os.ReadFile(file))(t))
		if !strings.Contains(text, e.old) {
			t.Fatalf("%s of release %s lacks %q", e.file, previous.number, e.old)
		}
		must.OK(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, e.old, e.new)), 0o644))
	}
}

// aboutTheSource matches the tests of the manual that compare its pages with the source, and run nothing.
const aboutTheSource = "Links|TestQuotedMessagesExist"

// The commands and programs of the previous manual do with the current release what that manual says.
func TestPreviousManual(t *testing.T) {
	t.Parallel()
	dir, examples := withPreviousManual(t)
	upgrade(t, dir)
	// With -trimpath, the build cache does not depend on the temporary directory.
	test := func(t *testing.T, module string, args ...string) {
		out := must.Get(output(filepath.Join(dir, module), "go", append([]string{"test", "-trimpath", "-vet=off", "-count=1"}, args...)...))(t)
		t.Log(out)
	}
	t.Run("pages", func(t *testing.T) { test(t, "tests", "-skip", aboutTheSource, "./manual") })
	t.Run("programs", func(t *testing.T) { test(t, ".", "./examples/...") })
	t.Run("packages", func(t *testing.T) { test(t, ".", append([]string{"-run", "^Example"}, examples...)...) })
}

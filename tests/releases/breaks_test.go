package releases

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// intendedBreak is something that the manual of the previous release shows, and that does not work any more.
type intendedBreak struct {
	// step is the beginning of the upgrade step in the changelog.
	step string
	// gone lists commands, flags and keys, as TestDocumentedFlagsAndCommandsExist prints them.
	gone []string
	// edits apply the upgrade step to the pages and programs of that release.
	edits []edit
}

// edit replaces each occurrence of a text in a file.
type edit struct{ file, old, new string }

// breaks lists all intended breaks since the previous release.
var breaks = []intendedBreak{}

func TestEachBreakHasAnUpgradeStep(t *testing.T) {
	changelog := string(must.Get(os.ReadFile(filepath.Join(root, "CHANGELOG.md")))(t))
	current, _, _ := strings.Cut(changelog, "\n## "+previous.number+"\n")
	for _, b := range breaks {
		if !strings.Contains(current, "\n- "+b.step) {
			t.Errorf("no upgrade step in the changelog begins with %q", b.step)
		}
	}
}

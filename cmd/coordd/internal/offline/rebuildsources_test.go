package offline

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/internal/output"
	"github.com/coordd/coordd/internal/forming/rebuild"
)

func TestPlanWarnsIfClocksChooseAmongSnapshots(t *testing.T) {
	replaced := []string{"/backup/earlier.db"}
	for _, c := range []struct {
		chosen   rebuild.Kind
		use      string
		replaced []string
		warns    bool
	}{
		{rebuild.Snapshot, "", replaced, true},
		{rebuild.Snapshot, "snapshot", replaced, true},
		{rebuild.Snapshot, "/backup/chosen.db", replaced, false},
		{rebuild.Snapshot, "", nil, false},
		{rebuild.Directory, "", replaced, true},
		{rebuild.Archive, "", replaced, true},
		{rebuild.Archive, "archive", replaced, false},
	} {
		p := &rebuild.Plan{Chosen: &rebuild.Source{Kind: c.chosen}, PassedOver: rebuild.PassedOver{Replaced: c.replaced}}
		w := new(output.Lines)
		printSources(w, p, rebuild.Options{Use: c.use}, nil)
		if text := w.String(); strings.Contains(text, "a clock was wrong") != c.warns {
			t.Errorf("with %+v:\n%s", c, text)
		}
	}
}

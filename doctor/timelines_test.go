package doctor

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

// An archive that staging shares has two earlier clusters, which must not be offered in the same words.
func TestLaterTimelineIsOfferedWithAWarning(t *testing.T) {
	e := new(exam)
	e.adopt([]Answer{{Description: healthy(1)}})
	next := e.ignoredSteps(e.self, []*coorddpb.ArchiveTimeline{{Position: "first"}, {Position: "second"}})
	for i, want := range map[int]string{1: "the earliest cluster", 2: "may be staging"} {
		if !strings.Contains(next[i].Text, want) {
			t.Errorf("step %d lacks %q: %+v", i, want, next[i])
		}
	}
}

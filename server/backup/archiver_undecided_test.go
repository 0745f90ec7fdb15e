package backup

import (
	"errors"
	"testing"

	"github.com/coordd/coordd/pkg/advice"
)

func TestUndecidedTimelinesInParts(t *testing.T) {
	choice := &advice.Error{
		Kind:   advice.RestorePointNeeded,
		Reason: errors.New("/a;b has two states"),
		Values: advice.Values{Choices: "choose: 1, or 2"},
	}
	u := undecided(errors.Join(&advice.Error{Kind: advice.TimelinesDiverged, Reason: choice}, errors.New("no note")))
	if u.GetCause() != "/a;b has two states" || u.GetDescription() != "/a;b has two states; choose: 1, or 2" {
		t.Errorf("got %v", u)
	}
	if undecided(nil) != nil || undecided(choice) != nil {
		t.Error("another problem counts as diverged timelines")
	}
}

package rebuild

import (
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/forming/restored"
	"github.com/coordd/coordd/member"
)

func TestSizeAfterSecondRebuild(t *testing.T) {
	backup := func(s *Source) { s.Kind, s.record.Predecessor = Archive, nil }
	for name, c := range map[string]struct {
		voters  int
		removed []member.ID
		source  []func(*Source)
		want    int
	}{
		"one voter has joined":      {voters: 1, want: 3},
		"two have joined":           {voters: 2, want: 3},
		"the missing were given up": {voters: 1, removed: []member.ID{restored.EndID}, want: 1},
		"a replica was removed":     {voters: 2, removed: []member.ID{7}, want: 3},
		"the cluster has grown":     {voters: 5, want: 5},
		"its own archive":           {voters: 2, source: []func(*Source){backup}, want: 3},
		"another cluster's archive": {voters: 2, source: []func(*Source){backup, foreign}, want: 2},
	} {
		own := dir(1, "1")
		own.record.Predecessor = &peerpb.Predecessor{Rebuild: &coorddpb.Rebuild{ExpectedVoters: 3, MarksEnd: true}}
		own.removed = c.removed
		own.members = nil
		for id := range member.ID(c.voters) {
			own.members = append(own.members, &member.Member{ID: id + 1})
		}
		state := *own
		for _, change := range c.source {
			change(&state)
		}
		r := &rebuilding{facts: facts{own: own, sources: []*Source{own, &state}}}
		if got := r.formerSize(&state, &state); got != c.want {
			t.Errorf("%s: got %d voters, want %d", name, got, c.want)
		}
	}
}

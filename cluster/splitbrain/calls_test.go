package splitbrain

import (
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
)

func TestOnlyBeginStartsCalls(t *testing.T) {
	files, dir := vfs.OS(), t.TempDir()
	old := membersOf(clusterAt(1, 1, 2, 3))
	old[2].IsLearner = true
	begin := func(old []*member.Member, machine uint64) func() error {
		return func() error { return Begin(files, dir, 1, old, []string{urlOf(machine)}, true) }
	}
	end := func() error { return EndCalls(files, dir) }
	for i, step := range []struct {
		name string
		do   func() error
		want bool
	}{
		{"a beginning at the replica's address", begin(old, 3), true},
		{"its repetition", begin(old, 3), true},
		{"the end", end, false},
		{"its repetition", end, false},
		{"a beginning at the replica's address", begin(old, 3), true},
		{"a beginning at a voter's address", begin(old, 1), false},
		{"a beginning at the replica's address", begin(old, 3), true},
		{"a beginning at another address", begin(old, 4), false},
		{"a beginning at the replica's address", begin(old, 3), true},
		{"a join at the replica's address", begin(nil, 3), false},
	} {
		must.OK(t, step.do())
		if got := Calling(files, dir); got != step.want {
			t.Errorf("step %d: after %s, Calling is %t", i, step.name, got)
		}
	}
}

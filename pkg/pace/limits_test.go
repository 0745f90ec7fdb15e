package pace

import (
	"testing"

	"github.com/coordd/coordd/pkg/vfs"
)

func TestRelationsOfLimits(t *testing.T) {
	const huge = 1 << 40
	l := DefaultLimits()
	for relation, holds := range map[string]bool{
		"ample space restricts no commit":        l.Copied(AmpleSpace) == l.MaxCopied,
		"one commit postpones no compaction":     l.MaxCopied+l.MaxRemoved < l.ManyHeld,
		"a store that pauses also fetches ahead": l.ColdFile <= l.ManyHeld,
		"bbolt never walks a cold file":          l.FreelistFrom <= l.ColdFile,
		"space is tight before the WAL shrinks":  vfs.Reserve(huge)+TightWAL < AmpleSpace,
		"the pacer can learn enough flushes":     l.KnownFlushes <= memory,
		"a compaction can begin":                 l.FirstRows > 0,
	} {
		if !holds {
			t.Errorf("does not hold: %s", relation)
		}
	}
	for used := int64(1); used <= huge; used *= 2 {
		if free := Margin(used); free-2*l.Copied(free) <= vfs.Reserve(used) {
			t.Errorf("with %d bytes of data, two commits at the margin make the member refuse writes", used)
		}
	}
}

func TestGrade(t *testing.T) {
	for _, x := range []struct {
		free, used int64 // MiB
		want       Space
	}{
		{3, 0, Reserve}, {4, 0, Tight}, {255, 0, Tight}, {256, 0, Ample},
		{199, 100, Reserve}, {200, 100, Tight}, {511, 9000, Reserve}, {512, 9000, Ample},
	} {
		if got := Grade(x.free<<20, x.used<<20); got != x.want {
			t.Errorf("%+v: got %d", x, got)
		}
	}
}

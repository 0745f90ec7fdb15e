package space

import "testing"

func TestWhoKeepsReserve(t *testing.T) {
	const mb = 1 << 20
	for name, x := range map[string]struct {
		usage
		short bool
	}{
		"history fills the disk":       {usage{100 * mb, 1000 * mb, 800 * mb, 800 * mb, 3}, true},
		"after a compaction":           {usage{100 * mb, 1000 * mb, 800 * mb, 700 * mb, 3}, false},
		"free pages, none for the WAL": {usage{mb, 1000 * mb, 800 * mb, 10 * mb, 3}, true},
		"other files, one of three":    {usage{mb, 100_000 * mb, 800 * mb, 800 * mb, 3}, false},
		"other files, the only member": {usage{mb, 100_000 * mb, 800 * mb, 800 * mb, 1}, true},
		"scattered free pages":         {usage{8 * mb, 64 * mb, 33 * mb, 21 * mb, 1}, true},
		"a small store":                {usage{2 * mb, 100_000 * mb, mb, mb, 1}, false},
		"a small disk":                 {usage{5 * mb, 8 * mb, mb, mb, 1}, false},
	} {
		if got := x.keepsReserve() && x.room() < 0; got != x.short {
			t.Errorf("%s: short is %t", name, got)
		}
		if x.free += max(x.lack(), 0); x.lack() > 0 || x.room() <= 0 {
			t.Errorf("%s: the space that the message asks for is not enough", name)
		}
	}
}

package replica

import (
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/disk/pace"
)

// postponement decides when a compaction leaves its rows in the data file for later.
//
// To remove a row, bbolt copies the rows beside it. During a long read, such as a backup or a snapshot for another
// member, it cannot use the freed pages again, unless they were free at some time since the read began. So the removal
// mostly makes the file grow, by twice the size of the rows if they are large, and takes the processor and the disk
// from the read. The copy of a defragmentation counts like held pages: each removal would be done twice, and the copy
// could fall behind the writes. All data of a member that is catching up count like that, too: the removal would take
// most of its disk, while the cluster may not survive another failure.
//
// The rows still count as live data. So their removal goes on when these have doubled, or fill two thirds of the
// quota. It also goes on while somebody waits for it.
type postponement struct {
	quota   int64 // 0 or less = none
	many    int64 // pace.Limits.ManyHeld
	lg      *zap.Logger
	waiters atomic.Int32 // calls that wait for a compaction

	// limit is that of the live data: 0 = not set, -1 = reached. It lasts until all compactions are done. One read
	// may follow the other, or a member may stay behind, and a new limit would let the data double again. It belongs
	// to the loop's goroutine.
	limit int64
}

// atStake returns the bytes that count as held.
func (l *Loop) atStake(m *apply.Machine) int64 {
	// In this case, the wait makes the file larger. So it needs a disk with room to spare.
	if _, used := m.Backend.Size(); used >= l.postponed.many && m.KV.RemovesRows() && l.o.Behind != nil && l.o.Behind() && m.Backend.Space() != pace.Reserve {
		return used
	}
	return max(m.Backend.Held(), m.Backend.Copying())
}

// applies reports whether the removal of rows waits, if there is one. Readers keep held bytes from being used, and
// the live data have used bytes.
func (p *postponement) applies(removing bool, held, used int64) bool {
	if !removing || held < p.many {
		return false
	}
	if p.limit == 0 {
		if p.limit = 2 * used; p.quota > 0 {
			p.limit = min(p.limit, p.quota/3*2)
		}
		if used < p.limit {
			p.lg.Info("postponed the rest of a compaction until a backup, a snapshot, a catch-up, a defragmentation or a check of the data has ended",
				zap.Int64("current-db-size-in-use-bytes", used), zap.Int64("at-the-latest-at-bytes", p.limit))
		}
	}
	if used >= p.limit {
		p.limit = -1
	}
	return p.limit > 0 && p.waiters.Load() == 0
}

// forget drops the limit, when no compaction is left or the data were replaced.
func (p *postponement) forget() { p.limit = 0 }

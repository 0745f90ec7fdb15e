package boot

import (
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/mvcc/timeline"
)

// warnOfClock warns if the clock, from which a new cluster gets its revisions, contradicts the times in its data.
func (s *Storage) warnOfClock(cfg Config) {
	if doubt := timeline.Doubt(s.Machine.Times.Last(), time.Now(), timeline.RestorePause); doubt != nil {
		cfg.Logger.Warn("the clock may be wrong, and the revisions of the new cluster follow from it", zap.Error(doubt),
			zap.String("next-step", "if it is wrong, correct it, and check the revision (docs/guarantees.md#how-the-revision-clock-counts)"))
	}
}

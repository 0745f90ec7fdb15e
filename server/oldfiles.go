package server

import (
	"context"
	"time"

	"go.uber.org/zap"
)

// followOldFiles describes the files that an automatic rejoin after damage has kept, until they are gone or ctx ends. A
// report must not wait for the disk. When the member is ready, it has applied all that its cluster had committed before
// its start, so followOldFiles then allows the removal of the files.
func (n *Node) followOldFiles(ctx context.Context) error {
	files, ready := n.cfg.dir().OldFiles(), n.Ready()
	for warned := false; ; {
		sum, _ := files.Summarize() // the WAL and the data file report a disk that fails
		if sum.Files > 0 && !sum.CaughtUp && ready == nil {
			err := files.Mark()
			if sum.CaughtUp = err == nil; err != nil && !warned {
				warned = true
				n.lg.Warn("cannot record that this member has caught up, so coordd remove-damaged refuses; will retry",
					zap.Error(err))
			}
		}
		for i, pattern := range sum.Patterns {
			sum.Patterns[i] = absolute(pattern)
		}
		if n.reporting.oldFiles.Store(&sum); sum.Files == 0 {
			return nil
		}
		select {
		case <-ready:
			ready = nil
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
			return nil
		}
	}
}

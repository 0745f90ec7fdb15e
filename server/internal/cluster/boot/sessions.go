package boot

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/forming/sessions"
)

// endSessions ends the sessions in the replayed data, at the time on which the founders have agreed. If that is zero,
// one of them cannot do the same, so all keep the leases.
func (c *seeder) endSessions(ctx context.Context, agreed time.Time) (sessions.Report, error) {
	if agreed.IsZero() {
		found, err := sessions.InFile(ctx, c.path())
		if found {
			c.Logger.Warn("the restore keeps the sessions, because an initial member runs another release; a lock that was " +
				"released in the lost writes can have two holders: restart the programs that use locks and elections")
		}
		return sessions.Report{}, err
	}
	r, err := sessions.End(ctx, c.path(), sessions.Options{Now: agreed})
	if err != nil {
		return r, err
	}
	if r.Ended > 0 {
		c.Logger.Info("ended the sessions of the restored data; their keys expire after their TTL", zap.Int("sessions", r.Ended))
	}
	c.warnOfClaims("these locks stay taken for a long time: restart their holders, and then run `coordd lease revoke ID`", r.LongLocks)
	c.warnOfClaims("these leases are kept, and may hold claims that were released in the lost writes: restart their programs", r.Kept)
	return r, nil
}

// warnOfClaims logs a list of leases, unless it is empty.
func (c *seeder) warnOfClaims(message string, list sessions.List) {
	var leases []string
	for _, l := range list.Leases {
		leases = append(leases, fmt.Sprintf("%016x: %s", int64(l.ID), keytext.Key(l.Key)))
	}
	if len(leases) > 0 {
		c.Logger.Warn(message, zap.Strings("leases", leases), zap.Int("more", list.More))
	}
}

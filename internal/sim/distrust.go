package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/server"
)

// distrust reads from a member whose data file was damaged, until the member is repaired. Before the damage is found,
// its answers may be wrong. When the member has shown the alarm CORRUPT for itself, it must give no wrong answers.
// That must remain so after restarts, and with another leader. Clients reach a member when it is ready. A member that
// has found the damage itself must serve nobody, even before the alarm.
func (m *member) distrust() {
	ctx := auth.AsMember(m.c.stop)
	rng := rand.New(rand.NewPCG(m.c.seed, uint64(80000+m.i)))
	alarmed := false
	for ; m.stands() == damaged && ctx.Err() == nil; pause(ctx, 5*time.Millisecond) {
		n := m.running()
		if n == nil {
			continue
		}
		if withdrawn(n) {
			if _, _, err := everything(ctx, n, 0); err == nil && withdrawn(n) {
				m.c.violate("%s reports that it serves no clients, and serves them", m.name)
				return
			}
		}
		shows := slices.ContainsFunc(n.Status().Errors, func(text string) bool {
			return strings.Contains(text, fmt.Sprintf("memberID:%d alarm:CORRUPT", n.ID()))
		})
		// A member that finds the damage at its start is not ready before the repair.
		if alarmed = alarmed || shows; !alarmed || !shows && !isReady(n) {
			continue
		}
		got, rev, err := everything(ctx, n, 0)
		if errors.Is(err, errs.ErrDiverged) {
			m.c.count(func(s *Stats) { s.Withheld++ })
		}
		if err != nil {
			continue
		}
		_, other, life := m.c.pick(rng)
		if other == nil {
			continue
		}
		want, _, err := everything(life, other, rev)
		if err == nil && !bytes.Equal(got, want) {
			m.c.violate("%s has reported that its data are wrong, and then serves them at revision %d", m.name, rev)
			return
		}
	}
}

// withdrawn reports whether a member has found damage in its data file and waits for the cluster to decide about that.
func withdrawn(n *server.Node) bool {
	return slices.ContainsFunc(n.Status().Errors, func(s string) bool { return strings.Contains(s, "serves no clients") })
}

// everything returns all rows of a member at a revision, 0 for the current one, and that revision. It does not ask the
// leader.
func everything(ctx context.Context, n *server.Node, rev int64) (rows []byte, at int64, err error) {
	r := &rpcpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev, Serializable: true}
	res, err := n.Range(ctx, r, func(row []byte) error {
		rows = append(rows, row...)
		return nil
	})
	return rows, res.Rev, err
}

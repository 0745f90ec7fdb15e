package concurrency

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/services/keyspace"
)

var errOldProxy = fmt.Errorf("concurrency: a gRPC proxy of coordd 0.7.0 or earlier does not apply its --namespace to "+
	"the conditions of semaphores and lock delays; upgrade the proxy, or connect to a member and use the full name: %w",
	errors.ErrUnsupported)

// missedNamespace reports whether a request has failed with err because a proxy has left its condition key outside of
// the namespace. Such a proxy rewrites transactions correctly, so the proof is a transaction with another result.
func (m *Semaphore) missedNamespace(ctx context.Context, r *lockpb.LockRequest, err error) bool {
	condition := string(r.ConditionKey)
	switch {
	case errors.Is(err, errs.ErrLockCondition) && r.ConditionModRevision != 0:
		resp, err := m.s.c.Txn(ctx).If(client.ModRevision(condition).Equal(r.ConditionModRevision)).Commit()
		return err == nil && resp.Succeeded
	case errors.Is(err, errs.ErrPermissionDenied):
		// These operations never run, but need the same permissions as the request.
		never := client.Version(condition).Less(0)
		queue := client.OpDelete(string(r.Name)+"/", client.WithPrefix(), client.WithPrevKV())
		owner := client.OpPut(m.key, "", client.WithLease(m.s.id))
		both := client.OpTxn(nil, []client.Op{owner}, []client.Op{queue})
		if _, err := m.s.c.Txn(ctx).If(never).Then(both).Commit(); err != nil {
			return false
		}
		// The permissions may have been granted just now, so exclude members and newer proxies.
		view, err := keyspace.Of(ctx, m.s.c)
		return err == nil && !view.Known
	}
	return false
}

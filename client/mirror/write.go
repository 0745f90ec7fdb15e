package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/protocol/errtext"
)

// change is a put or a delete of a key in the copy.
type change struct {
	// revision is the ModRevision in the source of a key that a comparison has found to differ.
	revision   int64
	key, value string
	remove     bool
}

func (c change) op() client.Op {
	if c.remove {
		return client.OpDelete(c.key)
	}
	return client.OpPut(c.key, c.value)
}

// retries bounds the waits between attempts to write.
var retries = clock.Backoff{Min: 10 * time.Millisecond, Max: time.Second}

// write applies changes and records that the copy is complete up to rev. It uses one transaction,
// or several if the cluster refuses one as too large.
func (r *run) write(ctx context.Context, changes []change, rev int64) error {
	err := r.commit(ctx, changes, rev)
	switch {
	case !errtext.TooLarge(err) || len(changes) == 0:
		return err
	case len(changes) == 1:
		if err := r.commitAlone(ctx, changes[0]); err != nil {
			return err
		}
		return r.commit(ctx, nil, rev)
	}
	half := len(changes) / 2
	if err := r.write(ctx, changes[:half], r.complete); err != nil {
		return err
	}
	return r.write(ctx, changes[half:], rev)
}

// commit applies changes and replaces the progress record in one transaction. It repeats the
// transaction until the outcome is known.
func (r *run) commit(ctx context.Context, changes []change, rev int64) error {
	if !r.recorded {
		if err := r.commitUnrecorded(ctx, changes); err != nil {
			return err
		} else if !r.recorded {
			r.complete = rev
			return nil
		}
	}
	record := r.record(rev)
	resp, err := r.send(ctx, append(operations(changes), client.OpPut(r.key, record)), client.OpGet(r.key))
	if err != nil {
		return err
	}
	r.modRev = resp.Header.Revision
	if !resp.Succeeded {
		// If the record has the new value, an earlier attempt was applied. Otherwise another run has
		// changed it.
		now := resp.Responses[0].GetResponseRange().GetKvs()
		if len(now) == 0 || string(now[0].Value) != record {
			return fmt.Errorf("%w: %q", ErrSuperseded, r.key)
		}
		r.modRev = now[0].ModRevision
	}
	r.complete = rev
	r.count(changes...)
	return nil
}

// commitUnrecorded applies changes in one transaction if there is no progress record. If the
// transaction gets no response, commitUnrecorded creates the record, and the caller must apply the
// changes again. From then on, the cluster refuses the transaction if it arrives late.
func (r *run) commitUnrecorded(ctx context.Context, changes []change) error {
	if len(changes) == 0 {
		return nil
	}
	resp, err := r.sendUnrecorded(ctx, changes)
	switch {
	case err == nil && !resp.Succeeded:
		return fmt.Errorf("%w: %q", ErrSuperseded, r.key)
	case err == nil:
		r.count(changes...)
		return nil
	case !repeatable(ctx, err):
		return fmt.Errorf("mirror: write the copy: %w", err)
	}
	r.recorded = true
	return r.commit(ctx, nil, r.complete)
}

// sendUnrecorded sends the transaction of commitUnrecorded. No record ties it to the namespace of the copy, so the last
// key that the mirror has put serves as a proof. If there is none, if it has changed, or if it is not from the last
// transaction, the mirror asks the destination what it is.
func (r *run) sendUnrecorded(ctx context.Context, changes []change) (*rpcpb.TxnResponse, error) {
	if r.proof == nil || r.staleProof {
		if err := r.m.checkDestination(ctx); err != nil {
			return nil, err
		}
	}
	conditions := append([]client.Cmp{client.ModRevision(r.key).Equal(0)}, r.proof...)
	resp, err := r.m.to.Txn(ctx).If(conditions...).Then(operations(changes)...).Commit()
	denied := errors.Is(err, errs.ErrPermissionDenied)
	if r.proof != nil && (denied || err == nil && !resp.Succeeded) {
		r.proof = nil
		r.writeOnly = denied
		return r.sendUnrecorded(ctx, changes)
	}
	if err != nil || r.writeOnly {
		return resp, err
	}
	unproven := r.proof == nil
	r.staleProof = true
	for _, c := range changes {
		if !c.remove {
			r.staleProof = false
			r.proof = []client.Cmp{client.ModRevision(c.key).Equal(resp.Header.Revision)}
		}
	}
	if unproven && r.proof != nil {
		return resp, r.m.checkDestination(ctx)
	}
	return resp, nil
}

// operations returns the operations of a transaction with the changes. The caller may append one.
func operations(changes []change) []client.Op {
	ops := make([]client.Op, 0, len(changes)+1)
	for _, c := range changes {
		ops = append(ops, c.op())
	}
	return ops
}

// repeatable reports whether an error leaves the outcome of a transaction unknown, so that it must be
// sent again.
func repeatable(ctx context.Context, err error) bool {
	return errors.Is(err, client.ErrUnknownOutcome) && ctx.Err() == nil && !errtext.TooLarge(err)
}

// commitAlone applies one change in the smallest possible transaction. The transaction does not
// replace the progress record, so it may be applied more than once until the next one does that.
func (r *run) commitAlone(ctx context.Context, c change) error {
	resp, err := r.send(ctx, []client.Op{c.op()})
	if errtext.TooLarge(err) {
		return fmt.Errorf("mirror: key %q with a value of %d bytes exceeds the request limit of the copy's cluster; raise the limit: %w", c.key, len(c.value), err)
	}
	if err != nil {
		return err
	}
	if !resp.Succeeded {
		return fmt.Errorf("%w: %q", ErrSuperseded, r.key)
	}
	r.count(c)
	return nil
}

// count adds changes to the counters of the mirror.
func (r *run) count(changes ...change) {
	for _, c := range changes {
		if c.remove {
			r.m.deletes.Add(1)
		} else {
			r.m.puts.Add(1)
		}
	}
}

// send sends a transaction until its outcome is known. If the progress record has changed since the
// last transaction of this run, the cluster runs otherwise instead of ops.
func (r *run) send(ctx context.Context, ops []client.Op, otherwise ...client.Op) (*rpcpb.TxnResponse, error) {
	unchanged := client.ModRevision(r.key).Equal(r.modRev)
	for attempt := 0; ; attempt++ {
		// Once the record exists, the condition fails in any other namespace.
		if r.modRev == 0 {
			if err := r.m.checkDestination(ctx); err != nil {
				return nil, fmt.Errorf("mirror: write the copy: %w", err)
			}
		}
		resp, err := r.m.to.Txn(ctx).If(unchanged).Then(ops...).Else(otherwise...).Commit()
		if errors.Is(err, errs.ErrPermissionDenied) || err == nil && (r.modRev == 0 || !resp.Succeeded) {
			if err := r.m.checkDestination(ctx); err != nil {
				return nil, fmt.Errorf("mirror: write the copy: %w", err)
			}
		}
		if err == nil {
			return resp, nil
		}
		if !repeatable(ctx, err) {
			return nil, fmt.Errorf("mirror: write the copy: %w", err)
		}
		if err := retries.Wait(ctx, attempt); err != nil {
			return nil, err
		}
	}
}

// batchBytes is the maximum size of keys and values when several revisions share a transaction. It
// is well below the limit of servers. A single revision of the source is only split if a server
// refuses it as too large.
const batchBytes = 512 << 10

// batch collects changes for one transaction.
type batch struct {
	run     *run
	changes []change
	keys    map[string]bool
	bytes   int
	// scanned means that the changes come from a scan that goes on, so each flush checks the source.
	scanned bool
}

func (r *run) newBatch() *batch { return &batch{run: r, keys: map[string]bool{}} }

// room returns the maximum number of changes in a transaction, besides the progress record.
func (b *batch) room() int { return b.run.m.maxOps - 1 }

// add adds a change. If it does not fit, add first writes the collected changes. The copy is then
// complete up to rev.
func (b *batch) add(ctx context.Context, c change, rev int64) error {
	if err := b.run.checkChange(ctx, c.key); err != nil {
		return err
	}
	if len(b.changes) >= b.room() || b.keys[c.key] {
		if err := b.flush(ctx, rev); err != nil {
			return err
		}
	}
	b.changes = append(b.changes, c)
	b.keys[c.key] = true
	b.bytes += len(c.key) + len(c.value)
	return nil
}

// fits reports whether the events of a revision can be added to the collected changes.
func (b *batch) fits(events []*kvpb.Event) bool {
	if len(b.changes)+len(events) > b.room() {
		return false
	}
	bytes := b.bytes
	for _, e := range events {
		bytes += len(e.Kv.Key) + len(e.Kv.Value)
		if bytes > batchBytes || b.keys[b.run.copied(e.Kv.Key)] {
			return false
		}
	}
	return true
}

// flush writes the collected changes, after which the copy is complete up to rev.
func (b *batch) flush(ctx context.Context, rev int64) error {
	if len(b.changes) == 0 && rev == b.run.complete {
		return nil
	}
	if b.scanned {
		if err := b.run.checkSource(ctx); err != nil {
			return err
		}
	}
	err := b.run.write(ctx, b.changes, rev)
	b.changes = b.changes[:0]
	b.bytes = 0
	clear(b.keys)
	return err
}

package damage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

const (
	callLimit = 3 * time.Second
	keyCount  = 32
	leaseTTL  = 7200 // seconds; no lease expires
)

// The range of the keys that requests change.
var firstKey, endKey = []byte("k/"), []byte("k0")

// violation is a broken promise. All other errors are failed calls, which are allowed for a while.
type violation struct {
	kind string
	error
}

func violated(kind, format string, args ...any) error {
	return violation{kind, fmt.Errorf(format, args...)}
}

func wrong(format string, args ...any) error { return violated("wrong answer", format, args...) }

func isViolation(err error) bool { return errors.As(err, new(violation)) }

// is reports whether a call has failed with an error of etcd's API.
func is(err, target error) bool { return err != nil && rpctypes.Error(err) == rpctypes.Error(target) }

// client makes one call at a time, without retries, and compares the answers with a model.
type client struct {
	ctx   context.Context
	rng   *rand.Rand
	model model
	// doubts are the writes that have failed. Each may take effect at any later time.
	doubts []write
	// unsettled is set from a failed write until the next linearizable answer. No write begins
	// meanwhile, so one doubt is enough to explain an answer.
	unsettled bool
	// compacted is the last acknowledged compaction, and mayBeCompacted the last requested one.
	compacted, mayBeCompacted int64
	leases, revoked           []int64 // as acknowledged
	// mayLose is the number of last revisions that the next linearizable answer may lack.
	mayLose int64
	lost    bool // some were missing
	focus   harm // requests prefer its row
}

func (c *client) limit() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.ctx, callLimit)
}

// explain calls check with the model. If that fails, it tries each doubt first. It keeps the model
// that a successful check returns.
func (c *client) explain(check func(model) (model, error)) error {
	next, err := check(c.model)
	if err == nil {
		c.model = next
		return nil
	}
	for i, doubt := range slices.Backward(c.doubts) {
		m, _ := doubt(c.model)
		if next, err := check(m); err == nil {
			c.model, c.doubts = next, slices.Delete(c.doubts, i, i+1)
			return nil
		}
	}
	return err
}

func (c *client) get(conn *grpc.ClientConn, r *pb.RangeRequest) error {
	ctx, cancel := c.limit()
	defer cancel()
	resp, err := pb.NewKVClient(conn).Range(ctx, r)
	switch {
	case is(err, rpctypes.ErrGRPCCompacted):
		if r.Revision == 0 || r.Revision >= c.mayBeCompacted {
			return wrong("range {%v}: %v, but the last compaction is at %d", r, err, c.mayBeCompacted)
		}
		return nil
	case is(err, rpctypes.ErrGRPCFutureRev) && !r.Serializable:
		return violated("lost write", "range {%v}: %v", r, err)
	case err != nil:
		return err
	}
	got := answer{rev: resp.Header.Revision, count: resp.Count, kvs: resp.Kvs}
	if !r.Serializable {
		if got.rev < c.model.rev()-c.mayLose {
			return violated("lost write", "range {%v} has revision %d, but %d was acknowledged", r, got.rev, c.model.rev())
		}
		if r.Revision != 0 && r.Revision < c.compacted {
			return violated("lost write", "range {%v} succeeds after a compaction at %d", r, c.compacted)
		}
		if c.mayLose = 0; got.rev < c.model.rev() {
			c.model, c.lost = c.model[:got.rev+1], true
		}
	}
	err = c.explain(func(m model) (model, error) {
		if got.rev < 1 || got.rev > m.rev() {
			return nil, fmt.Errorf("got revision %d, want at most %d", got.rev, m.rev())
		}
		want, at := answer{rev: got.rev}, got.rev
		if r.Revision != 0 {
			at = r.Revision
		}
		m[at].keys.read(r, &want)
		return m, got.differs(want)
	})
	if err != nil {
		return wrong("range {%v}: %v", r, err)
	}
	c.unsettled = c.unsettled && r.Serializable
	return nil
}

// catchUp returns nil when a member has applied all writes, and the model has them, too.
func (c *client) catchUp(conn *grpc.ClientConn) error {
	return c.get(conn, &pb.RangeRequest{Key: []byte("none"), CountOnly: true})
}

// change makes a call that has the effect w.
func (c *client) change(conn *grpc.ClientConn, what any, w write, call func(context.Context) (answer, error)) error {
	if c.unsettled {
		if err := c.catchUp(conn); err != nil {
			return err
		}
	}
	ctx, cancel := c.limit()
	defer cancel()
	got, err := call(ctx)
	switch {
	case is(err, rpctypes.ErrGRPCKeyNotFound):
		got = answer{noKey: true}
	case is(err, rpctypes.ErrGRPCLeaseNotFound):
		return violated("lost write", "%v, at {%.200v}", err, what)
	case err != nil:
		c.doubts, c.unsettled = append(c.doubts, w), true
		return err
	}
	err = c.explain(func(m model) (model, error) {
		m, want := w(m)
		return m, got.differs(want)
	})
	if err != nil {
		return wrong("%v, at {%.200v}", err, what)
	}
	return nil
}

func (a *answer) addPut(r *pb.PutResponse) {
	if r.GetPrevKv() != nil {
		a.kvs = append(a.kvs, r.PrevKv)
	}
}

func (a *answer) addDelete(r *pb.DeleteRangeResponse) {
	a.count, a.kvs = a.count+r.GetDeleted(), append(a.kvs, r.GetPrevKvs()...)
}

func (c *client) put(conn *grpc.ClientConn, r *pb.PutRequest) error {
	return c.change(conn, r, transaction(&pb.TxnRequest{Success: []*pb.RequestOp{putOp(r)}}), func(ctx context.Context) (answer, error) {
		resp, err := pb.NewKVClient(conn).Put(ctx, r)
		a := answer{rev: resp.GetHeader().GetRevision(), succeeded: true}
		a.addPut(resp)
		return a, err
	})
}

func (c *client) remove(conn *grpc.ClientConn, r *pb.DeleteRangeRequest) error {
	return c.change(conn, r, transaction(&pb.TxnRequest{Success: []*pb.RequestOp{deleteOp(r)}}), func(ctx context.Context) (answer, error) {
		resp, err := pb.NewKVClient(conn).DeleteRange(ctx, r)
		a := answer{rev: resp.GetHeader().GetRevision(), succeeded: true}
		a.addDelete(resp)
		return a, err
	})
}

func (c *client) txn(conn *grpc.ClientConn, r *pb.TxnRequest) error {
	return c.change(conn, r, transaction(r), func(ctx context.Context) (answer, error) {
		resp, err := pb.NewKVClient(conn).Txn(ctx, r)
		a := answer{rev: resp.GetHeader().GetRevision(), succeeded: resp.GetSucceeded()}
		for _, op := range resp.GetResponses() {
			a.addPut(op.GetResponsePut())
			a.addDelete(op.GetResponseDeleteRange())
			a.count, a.kvs = a.count+op.GetResponseRange().GetCount(), append(a.kvs, op.GetResponseRange().GetKvs()...)
		}
		return a, err
	})
}

func (c *client) compact(conn *grpc.ClientConn, rev int64) error {
	if rev <= c.mayBeCompacted {
		return c.catchUp(conn)
	}
	ctx, cancel := c.limit()
	defer cancel()
	c.mayBeCompacted = rev
	_, err := pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: rev, Physical: c.oneIn(2)})
	if is(err, rpctypes.ErrGRPCCompacted) || is(err, rpctypes.ErrGRPCFutureRev) {
		return wrong("compaction at %d: %v", rev, err)
	} else if err == nil {
		c.compacted = rev
	}
	return err
}

func (c *client) grant(conn *grpc.ClientConn) error {
	ctx, cancel := c.limit()
	defer cancel()
	id := 1 + c.rng.Int64N(1<<62)
	resp, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: leaseTTL})
	if err != nil {
		return err
	}
	if resp.ID != id || resp.TTL != leaseTTL {
		return wrong("grant of lease %d: got {%v}", id, resp)
	}
	c.leases = append(c.leases, id)
	return nil
}

// revoke revokes the oldest lease.
func (c *client) revoke(conn *grpc.ClientConn) error {
	id := c.leases[0]
	return c.change(conn, fmt.Sprint("revocation of lease ", id), revocation(id), func(ctx context.Context) (answer, error) {
		c.leases = c.leases[1:]
		resp, err := pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id})
		if err == nil {
			c.revoked = append(c.revoked, id)
		}
		return answer{rev: resp.GetHeader().GetRevision()}, err
	})
}

func (c *client) oneIn(n int) bool { return c.rng.IntN(n) == 0 }

func keyName(i int) []byte { return fmt.Appendf(nil, "k/%02d", i) }

func (c *client) key() []byte {
	if key := c.focus.key; c.oneIn(2) && key > string(firstKey) && key < string(endKey) {
		return []byte(key)
	}
	return keyName(c.rng.IntN(keyCount))
}

// text returns n random letters.
func (c *client) text(n int) []byte {
	text := make([]byte, n)
	for i := range text {
		text[i] = 'a' + byte(c.rng.IntN(26))
	}
	return text
}

// newPut returns a put of a random value. Some values need several pages.
func (c *client) newPut(key []byte) *pb.PutRequest {
	r := &pb.PutRequest{Key: key, PrevKv: c.oneIn(2)}
	switch {
	case c.oneIn(5):
		r.IgnoreValue = true
	case c.oneIn(8):
		r.Value = c.text(2000 + c.rng.IntN(10000))
	default:
		r.Value = c.text(8 + c.rng.IntN(400))
	}
	if len(c.leases) > 0 && c.oneIn(6) {
		r.Lease = pick(c.rng, c.leases)
	}
	return r
}

// newTxn returns a transaction that compares a value. It writes in at least one branch.
func (c *client) newTxn() *pb.TxnRequest {
	key, other := c.key(), keyName(c.rng.IntN(keyCount))
	value := c.model.now()[string(key)].GetValue()
	if c.oneIn(4) {
		value = c.text(8)
	}
	r := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: value}}},
		Success: []*pb.RequestOp{putOp(c.newPut(other))},
		Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: key})},
	}
	if string(key) != string(other) && c.oneIn(2) {
		r.Success = append(r.Success, pick(c.rng, []*pb.RequestOp{
			putOp(c.newPut(key)), deleteOp(&pb.DeleteRangeRequest{Key: key, PrevKv: true}), rangeOp(&pb.RangeRequest{Key: key}),
		}))
	}
	return r
}

// oldRevision returns a revision that no compaction has reached.
func (c *client) oldRevision() int64 {
	first := max(c.mayBeCompacted, 1)
	if c.focus.revision >= first && c.focus.revision <= c.model.rev() && c.oneIn(2) {
		return c.focus.revision
	}
	return first + c.rng.Int64N(c.model.rev()-first+1)
}

// write makes a random write.
func (c *client) write(conn *grpc.ClientConn) error {
	switch n := c.rng.IntN(100); {
	case n < 45:
		return c.put(conn, c.newPut(c.key()))
	case n < 82:
		return c.txn(conn, c.newTxn())
	case n < 90:
		return c.remove(conn, &pb.DeleteRangeRequest{Key: c.key(), PrevKv: !c.oneIn(3)})
	case n < 92:
		i := c.rng.IntN(keyCount)
		return c.remove(conn, &pb.DeleteRangeRequest{Key: keyName(i), RangeEnd: keyName(i + 3), PrevKv: c.oneIn(2)})
	case n < 95:
		return c.compact(conn, c.oldRevision()-10)
	case len(c.leases) < 4:
		return c.grant(conn)
	}
	return c.revoke(conn)
}

// read makes a random read.
func (c *client) read(conn *grpc.ClientConn) error {
	switch n := c.rng.IntN(100); {
	case n < 15:
		return c.replay(conn, max(c.oldRevision()-c.rng.Int64N(3), c.mayBeCompacted+1))
	case n < 20:
		return c.checkLeases(conn)
	case n < 24:
		return c.checkSnapshot(conn)
	}
	r := &pb.RangeRequest{Key: c.key(), Serializable: c.oneIn(2), KeysOnly: c.oneIn(5), CountOnly: c.oneIn(20)}
	if c.oneIn(3) {
		r.RangeEnd, r.Limit = endKey, c.rng.Int64N(10)
	}
	if c.oneIn(2) {
		r.Revision = c.oldRevision()
	}
	return c.get(conn, r)
}

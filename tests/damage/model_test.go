package damage

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// state has the keys at one revision.
type state map[string]*mvccpb.KeyValue

// within returns the pairs of a range, in the order of their keys.
func (s state) within(key, end []byte) []*mvccpb.KeyValue {
	var kvs []*mvccpb.KeyValue
	for k, kv := range s {
		if k == string(key) || k > string(key) && k < string(end) {
			kvs = append(kvs, kv)
		}
	}
	slices.SortFunc(kvs, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return kvs
}

// revision has the events of a write, and the state after them.
type revision struct {
	events []*mvccpb.Event
	keys   state
}

// model is the history of the store, indexed by revision. Its elements never change.
type model []revision

func (m model) rev() int64 { return int64(len(m) - 1) }
func (m model) now() state { return m[m.rev()].keys }

// answer is the content of a response to a range or a write.
type answer struct {
	rev       int64
	succeeded bool
	count     int64              // of keys that were found or deleted
	kvs       []*mvccpb.KeyValue // that were found or replaced
	noKey     bool               // the error for ignore_value without a key
}

// differs returns an error unless a equals want.
func (a answer) differs(want answer) error {
	if a.rev != want.rev || a.succeeded != want.succeeded || a.count != want.count || a.noKey != want.noKey || len(a.kvs) != len(want.kvs) {
		return fmt.Errorf("got %v, want %v", a, want)
	}
	for i, kv := range a.kvs {
		if err := differs(kv, want.kvs[i]); err != nil {
			return err
		}
	}
	return nil
}

func (a answer) String() string {
	return fmt.Sprintf("{revision %d, succeeded %t, count %d, %d pairs, key not found %t}", a.rev, a.succeeded, a.count, len(a.kvs), a.noKey)
}

// differs returns an error unless two pairs are equal. Both may be nil.
func differs(got, want *mvccpb.KeyValue) error {
	text := func(kv *mvccpb.KeyValue) string {
		if kv == nil {
			return "no pair"
		}
		return fmt.Sprintf("{%.40q, created %d, modified %d, version %d, lease %d, %d bytes}",
			kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, len(kv.Value))
	}
	a, b := got.GetValue(), want.GetValue()
	switch {
	case (got == nil) != (want == nil), !bytes.Equal(got.GetKey(), want.GetKey()), len(a) != len(b),
		got.GetCreateRevision() != want.GetCreateRevision(), got.GetModRevision() != want.GetModRevision(),
		got.GetVersion() != want.GetVersion(), got.GetLease() != want.GetLease():
		return fmt.Errorf("got %s, want %s", text(got), text(want))
	case !bytes.Equal(a, b):
		i := 0
		for a[i] == b[i] {
			i++
		}
		return fmt.Errorf("the value of %s has %.8q at byte %d, want %.8q", text(got), a[i:], i, b[i:])
	}
	return nil
}

// read adds the result of a range to a.
func (s state) read(r *pb.RangeRequest, a *answer) {
	kvs := s.within(r.Key, r.RangeEnd)
	a.count += int64(len(kvs))
	if r.CountOnly {
		return
	}
	if r.Limit > 0 {
		kvs = kvs[:min(len(kvs), int(r.Limit))]
	}
	for _, kv := range kvs {
		if r.KeysOnly {
			kv = &mvccpb.KeyValue{Key: kv.Key, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: kv.Lease}
		}
		a.kvs = append(a.kvs, kv)
	}
}

// write returns the model after a write, and its answer.
type write func(model) (model, answer)

// transaction returns the write of a transaction whose conditions compare values for equality.
func transaction(txn *pb.TxnRequest) write {
	return func(m model) (model, answer) {
		a, ops := answer{rev: m.rev(), succeeded: true}, txn.Success
		for _, c := range txn.Compare {
			if kv := m.now()[string(c.Key)]; kv == nil || !bytes.Equal(kv.Value, c.GetValue()) {
				a.succeeded, ops = false, txn.Failure
			}
		}
		next := revision{keys: maps.Clone(m.now())}
		for _, op := range ops {
			if r := op.GetRequestRange(); r != nil {
				next.keys.read(r, &a)
			} else if d := op.GetRequestDeleteRange(); d != nil {
				next.remove(m.rev()+1, d, &a)
			} else if !next.put(m.rev()+1, op.GetRequestPut(), &a) {
				return m, answer{noKey: true}
			}
		}
		if next.events == nil {
			return m, a
		}
		a.rev++
		return append(slices.Clip(m), next), a
	}
}

// put reports whether the request is valid, and applies it if so.
func (r *revision) put(rev int64, p *pb.PutRequest, a *answer) bool {
	old := r.keys[string(p.Key)]
	kv := &mvccpb.KeyValue{Key: p.Key, Value: p.Value, Lease: p.Lease, CreateRevision: rev, ModRevision: rev, Version: 1}
	if old != nil {
		kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
		if p.IgnoreValue {
			kv.Value = old.Value
		}
		if p.PrevKv {
			a.kvs = append(a.kvs, old)
		}
	} else if p.IgnoreValue {
		return false
	}
	r.keys[string(p.Key)] = kv
	r.events = append(r.events, &mvccpb.Event{Kv: kv, PrevKv: old})
	return true
}

func (r *revision) remove(rev int64, d *pb.DeleteRangeRequest, a *answer) {
	for _, old := range r.keys.within(d.Key, d.RangeEnd) {
		if a.count++; d.PrevKv {
			a.kvs = append(a.kvs, old)
		}
		delete(r.keys, string(old.Key))
		r.events = append(r.events, &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: old.Key, ModRevision: rev}, PrevKv: old})
	}
}

// attached returns the keys of a lease, in order.
func (s state) attached(lease int64) []string {
	var keys []string
	for key, kv := range s {
		if kv.Lease == lease {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// revocation returns the write that revokes a lease.
func revocation(lease int64) write {
	return func(m model) (model, answer) {
		txn := &pb.TxnRequest{}
		for _, key := range m.now().attached(lease) {
			txn.Success = append(txn.Success, deleteOp(&pb.DeleteRangeRequest{Key: []byte(key)}))
		}
		m, a := transaction(txn)(m)
		return m, answer{rev: a.rev}
	}
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func deleteOp(r *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

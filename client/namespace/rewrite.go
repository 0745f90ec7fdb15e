package namespace

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
)

// space is a namespace: its prefix, and the first key after it.
type space struct {
	prefix, end []byte
}

func newSpace(prefix string) space {
	return space{[]byte(prefix), client.PrefixEnd([]byte(prefix))}
}

// inner returns a key or range with the prefix. An empty key stays empty, so that the server
// refuses it.
func (s space) inner(key, end []byte) (k, e []byte) {
	if len(key) == 0 && len(end) == 0 {
		return key, end
	}
	k = append(bytes.Clone(s.prefix), key...)
	switch {
	case len(end) == 0:
		return k, nil
	case len(end) == 1 && end[0] == 0: // no end
		return k, s.end
	}
	return k, append(bytes.Clone(s.prefix), end...)
}

// request returns the message for the server. It does not change m.
func (s space) request(m any) any {
	switch m := m.(type) {
	case *rpcpb.RangeRequest:
		c := proto.CloneOf(m)
		c.Key, c.RangeEnd = s.inner(c.Key, c.RangeEnd)
		return c
	case *rpcpb.PutRequest:
		c := proto.CloneOf(m)
		c.Key, _ = s.inner(c.Key, nil)
		return c
	case *rpcpb.DeleteRangeRequest:
		c := proto.CloneOf(m)
		c.Key, c.RangeEnd = s.inner(c.Key, c.RangeEnd)
		return c
	case *rpcpb.TxnRequest:
		c := proto.CloneOf(m)
		s.txn(c)
		return c
	case *rpcpb.WatchRequest:
		if m.GetCreateRequest() == nil {
			return m
		}
		c := proto.CloneOf(m)
		create := c.GetCreateRequest()
		create.Key, create.RangeEnd = s.inner(create.Key, create.RangeEnd)
		return c
	case *lockpb.LockRequest:
		c := proto.CloneOf(m)
		c.Name = s.name(c.Name)
		c.ConditionKey, _ = s.inner(c.ConditionKey, nil)
		return c
	case *lockpb.UnlockRequest:
		c := proto.CloneOf(m)
		c.Key, _ = s.inner(c.Key, nil)
		return c
	case *electionpb.CampaignRequest:
		c := proto.CloneOf(m)
		c.Name = s.name(c.Name)
		return c
	case *electionpb.LeaderRequest:
		c := proto.CloneOf(m)
		c.Name = s.name(c.Name)
		return c
	case *electionpb.ProclaimRequest:
		c := proto.CloneOf(m)
		s.leader(c.Leader)
		return c
	case *electionpb.ResignRequest:
		c := proto.CloneOf(m)
		s.leader(c.Leader)
		return c
	case *coorddpb.HoldRequest:
		c := proto.CloneOf(m)
		if len(c.Key) == 0 { // otherwise there must be no name
			c.Name = s.name(c.Name)
		}
		c.Key, _ = s.inner(c.Key, nil)
		return c
	case *coorddpb.ListLocksRequest:
		c := proto.CloneOf(m)
		c.Name = s.name(c.Name)
		return c
	case *coorddpb.ObserveRequest:
		c := proto.CloneOf(m)
		c.Name = s.name(c.Name)
		return c
	}
	return m
}

// name returns the name of a lock or an election with the prefix. The name may be empty.
func (s space) name(name []byte) []byte { return append(bytes.Clone(s.prefix), name...) }

// leader adds the prefix to the key of a candidate in place. A request without it stays without it,
// so that the server refuses it.
func (s space) leader(l *electionpb.LeaderKey) {
	if l != nil {
		l.Name = s.name(l.Name)
		l.Key, _ = s.inner(l.Key, nil)
	}
}

// txn adds the prefix to all keys of a transaction in place.
func (s space) txn(t *rpcpb.TxnRequest) {
	for _, c := range t.GetCompare() {
		c.Key, c.RangeEnd = s.inner(c.Key, c.RangeEnd)
	}
	for _, op := range slices.Concat(t.GetSuccess(), t.GetFailure()) {
		switch r := op.GetRequest().(type) {
		case *rpcpb.RequestOp_RequestRange:
			r.RequestRange.Key, r.RequestRange.RangeEnd = s.inner(r.RequestRange.Key, r.RequestRange.RangeEnd)
		case *rpcpb.RequestOp_RequestPut:
			r.RequestPut.Key, _ = s.inner(r.RequestPut.Key, nil)
		case *rpcpb.RequestOp_RequestDeleteRange:
			r.RequestDeleteRange.Key, r.RequestDeleteRange.RangeEnd = s.inner(r.RequestDeleteRange.Key, r.RequestDeleteRange.RangeEnd)
		case *rpcpb.RequestOp_RequestTxn:
			s.txn(r.RequestTxn)
		}
	}
}

// reply removes the prefix from a message of the server in place. No other caller has the message.
func (s space) reply(m any) {
	switch m := m.(type) {
	case *rpcpb.RangeResponse:
		s.outer(m.GetKvs()...)
	case *rpcpb.RangeStreamResponse:
		s.outer(m.GetRangeResponse().GetKvs()...)
	case *rpcpb.PutResponse:
		s.outer(m.GetPrevKv())
	case *rpcpb.DeleteRangeResponse:
		s.outer(m.GetPrevKvs()...)
	case *rpcpb.TxnResponse:
		for _, r := range m.GetResponses() {
			s.reply(r.GetResponseRange())
			s.reply(r.GetResponsePut())
			s.reply(r.GetResponseDeleteRange())
			if t := r.GetResponseTxn(); t != nil {
				s.reply(t)
			}
		}
	case *rpcpb.WatchResponse:
		for _, e := range m.GetEvents() {
			s.outer(e.GetKv(), e.GetPrevKv())
		}
	case *lockpb.LockResponse:
		m.Key = bytes.TrimPrefix(m.Key, s.prefix)
	case *electionpb.CampaignResponse:
		if l := m.GetLeader(); l != nil {
			l.Name = bytes.TrimPrefix(l.Name, s.prefix)
			l.Key = bytes.TrimPrefix(l.Key, s.prefix)
		}
	case *electionpb.LeaderResponse:
		s.outer(m.GetKv())
	case *coorddpb.HoldResponse:
		m.Key = bytes.TrimPrefix(m.Key, s.prefix)
	case *coorddpb.ListLocksResponse:
		for _, l := range slices.Concat(m.GetHolders(), m.GetWaiters()) {
			l.Key = bytes.TrimPrefix(l.Key, s.prefix)
		}
	case *coorddpb.ObserveResponse:
		s.outer(m.GetLeader())
	case *rpcpb.LeaseTimeToLiveResponse:
		var inside [][]byte
		for _, k := range m.GetKeys() {
			if k, ok := bytes.CutPrefix(k, s.prefix); ok {
				inside = append(inside, k)
			}
		}
		m.Keys = inside
	}
}

// outer removes the prefix from the keys of pairs.
func (s space) outer(kvs ...*kvpb.KeyValue) {
	for _, kv := range kvs {
		if kv != nil {
			kv.Key = bytes.TrimPrefix(kv.Key, s.prefix)
		}
	}
}

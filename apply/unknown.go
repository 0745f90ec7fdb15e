package apply

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/api/fieldnum"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
)

// ErrUnknownRequest is wrapped by [Machine.Err] if the machine has stopped at an entry that this
// release does not know.
var ErrUnknownRequest = errors.New("apply: this release of coordd does not know a log entry")

// errMalformed is the outcome of an entry whose request is missing or cannot be decoded.
var errMalformed = errors.New("apply: the request is malformed")

// stopAt stops the machine before the unknown entry e, and returns the new result of [Machine.Err].
// Unlike damage, this cannot be repaired with the data of another member.
func (m *Machine) stopAt(e *raftpb.Entry, reason error) error {
	m.unknown = true
	m.damage = nil
	m.broken = fmt.Errorf("%w: entry %d of term %d: %w; the entry was not applied, and the data are intact: "+
		"start this member with the newest release that its cluster has run",
		ErrUnknownRequest, e.GetIndex(), e.GetTerm(), reason)
	return m.broken
}

// decoded is a request, with memory for its most frequent parts.
type decoded struct {
	requestpb.InternalRaftRequest
	header requestpb.RequestHeader
	put    rpcpb.PutRequest
	txn    rpcpb.TxnRequest
	// The lists of txn begin here, since most have one element.
	compare          [1]*rpcpb.Compare
	success, failure [1]*rpcpb.RequestOp
}

// decode decodes the data of an entry into d, and returns an error if the entry is unknown.
// Only parts that members write decide that. A client's message may contain any bytes. If it cannot
// be decoded, the request is empty afterwards, so the executor refuses it.
func (d *decoded) decode(data []byte) error {
	*d = decoded{}
	r := &d.InternalRaftRequest
	switch number, typ, _ := protowire.ConsumeTag(data); {
	case typ != protowire.BytesType:
	case number == fieldnum.InternalRaftRequestPut:
		r.Header = &d.header
		r.Put = &d.put
	case number == fieldnum.InternalRaftRequestTxn:
		r.Header = &d.header
		r.Txn = &d.txn
		d.txn.Compare = d.compare[:0]
		d.txn.Success = d.success[:0]
		d.txn.Failure = d.failure[:0]
	}
	if r.UnmarshalVTUnsafe(data) != nil {
		if changed := slices.Clone(data); pathToPuts.renumber(changed) {
			return d.decode(changed)
		}
		r.Reset()
		return knownFields(r.ProtoReflect(), data)
	}
	if err := noUnknownFields(r.ProtoReflect()); err != nil {
		return err
	}
	if set := r.GetClusterVersionSet(); set != nil {
		if raise, ok := member.ParseRaise(set.GetVer()); ok && raise.Level > member.MaxLevel {
			return fmt.Errorf("it raises the format level to %d, and this release supports at most level %d",
				raise.Level, member.MaxLevel)
		}
	}
	if r.Header == nil {
		return nil
	}
	return noUnknownFields(r.Header.ProtoReflect())
}

func noUnknownFields(m protoreflect.Message) error { return knownFields(m, m.GetUnknown()) }

// knownFields returns an error unless data consists of fields of m. It ignores their contents.
func knownFields(m protoreflect.Message, data []byte) error {
	for len(data) > 0 {
		number, _, n := protowire.ConsumeField(data)
		if n < 0 {
			return fmt.Errorf("it cannot be decoded: %w", protowire.ParseError(n))
		}
		if m.Descriptor().Fields().ByNumber(number) == nil {
			return fmt.Errorf("its %s has the unknown field %d", m.Descriptor().Name(), number)
		}
		data = data[n:]
	}
	return nil
}

// knownChange returns an error unless cc is a single operation of a known type. Whether the
// operation is valid for its member depends on a client's request, so that is an outcome.
func knownChange(cc raftpb.ConfChangeI) error {
	v2 := cc.AsV2()
	if len(v2.GetChanges()) != 1 || v2.GetTransition() != raftpb.ConfChangeTransitionAuto {
		return fmt.Errorf("%w: %d operations with transition %s",
			member.ErrMalformedChange, len(v2.GetChanges()), v2.GetTransition())
	}
	switch typ := v2.GetChanges()[0].GetType(); typ {
	case raftpb.ConfChangeAddNode, raftpb.ConfChangeAddLearnerNode,
		raftpb.ConfChangeUpdateNode, raftpb.ConfChangeRemoveNode:
		return nil
	default:
		return fmt.Errorf("%w: unknown type %d", member.ErrMalformedChange, typ)
	}
}

package peer

import (
	"encoding/binary"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/base/wakeup"
	"github.com/coordd/coordd/pkg/raftcodec"
)

// entrySet holds the entries of an append message. They are encoded once for all members that
// receive them.
type entrySet struct {
	ents  []*raftpb.Entry
	bytes int // estimated size of the encoded entries

	once sync.Once // guards data
	data []byte
}

func newEntrySet(ents []*raftpb.Entry) *entrySet {
	s := &entrySet{ents: ents}
	for _, e := range ents {
		s.bytes += len(e.GetData()) + 16
	}
	return s
}

// encoded returns the encoded entries. Several senders may call it at a time.
func (s *entrySet) encoded() []byte {
	s.once.Do(func() {
		s.data = raftcodec.AppendEntries(make([]byte, 0, s.bytes+binary.MaxVarintLen32), s.ents)
		s.ents = nil
	})
	return s.data
}

// queued is a message in the queue. ents is nil if it has no entries.
type queued struct {
	msg  *raftpb.Message
	ents *entrySet
}

func (q queued) size() int {
	n := 64 + len(q.msg.GetContext())
	if q.ents != nil {
		n += q.ents.bytes
	}
	return n
}

// queue holds the messages that wait for one member.
type queue struct {
	limit int           // in bytes
	wake  chan struct{} // holds a token if there may be messages

	mu     sync.Mutex // guards the fields below
	open   bool       // if false, the member cannot be reached and messages are dropped
	bytes  int
	urgent []queued // small messages: heartbeats, votes and responses
	bulk   []queued // append messages and proposals
}

func newQueue(limit int) *queue { return &queue{limit: limit, wake: make(chan struct{}, 1)} }

// urgent reports whether a message may overtake append messages. Such messages are small, and Raft
// does not depend on their order.
func urgent(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgAppResp,
		raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
		raftpb.MsgReadIndex, raftpb.MsgReadIndexResp, raftpb.MsgBeat:
		return true
	}
	return false
}

// put queues a message. It returns false if the member cannot be reached or the queue is full. An
// empty queue accepts a message of any size.
func (q *queue) put(m queued) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	size := m.size()
	if !q.open || (q.bytes > 0 && q.bytes+size > q.limit) {
		return false
	}
	q.bytes += size
	if urgent(m.msg) {
		q.urgent = append(q.urgent, m)
	} else {
		q.bulk = append(q.bulk, m)
	}
	q.signal()
	return true
}

// signal wakes the sender.
func (q *queue) signal() { wakeup.Send(q.wake) }

// size returns the bytes of all messages in the queue.
func (q *queue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// setOpen opens or closes the queue. Closing drops all messages and returns their number.
func (q *queue) setOpen(open bool) (dropped int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.open = open
	if open {
		return 0
	}
	dropped = len(q.urgent) + len(q.bulk)
	q.urgent, q.bulk, q.bytes = nil, nil, 0
	return dropped
}

// take appends messages to dst, urgent ones first, until they reach max bytes. It takes at least
// one if there are any.
func (q *queue) take(dst []queued, max int) []queued {
	q.mu.Lock()
	defer q.mu.Unlock()
	size := 0
	for _, lane := range []*[]queued{&q.urgent, &q.bulk} {
		n := 0
		for _, m := range *lane {
			s := m.size()
			if len(dst) > 0 && size+s > max {
				break
			}
			size += s
			q.bytes -= s
			dst = append(dst, m)
			n++
		}
		rest := *lane
		copy(rest, rest[n:])
		clear(rest[len(rest)-n:])
		*lane = rest[:len(rest)-n]
	}
	return dst
}

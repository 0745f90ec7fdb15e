package peer

import (
	"errors"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

var errOvertaken = errors.New("a newer stream has delivered later proposals")

// deliver passes the messages of a frame to Raft. It refuses proposals that later ones have
// overtaken: the late deletion of an owner key could release a lock that was acquired again.
func (c *inbound) deliver(msgs []*raftpb.Message) error {
	if slices.ContainsFunc(msgs, func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgProp }) {
		c.overtaking.Do(c.overtake)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.overtaken {
			return errOvertaken
		}
	}
	c.t.cfg.Raft.Step(msgs)
	return nil
}

// overtake stops the proposals of the older streams of the same process. One that still works gets
// a moment to deliver the rest.
func (c *inbound) overtake() {
	r := (*c.t.remotes.Load())[c.from]
	if r == nil {
		return
	}
	r.mu.Lock()
	older := slices.Clone(r.presence.inbound[:max(slices.Index(r.presence.inbound, c), 0)])
	r.mu.Unlock()
	for _, o := range older {
		if o.process != c.process {
			continue
		}
		if time.Since(o.heard.get()) < stalledAfter {
			select {
			case <-o.ended:
			case <-time.After(r.allowing(headStart)):
			}
		}
		o.mu.Lock()
		o.overtaken = true
		o.mu.Unlock()
	}
}

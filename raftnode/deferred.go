package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// deferred holds the proposals that this member must not append yet, see Config.Defer.
type deferred struct {
	props []*Proposal
	bytes int
}

// withoutDeferred moves the proposals that must wait from props to the deferred ones, and binds them
// to the term of this leader. The only voter defers nothing, since no other member can lead.
func (n *Node) withoutDeferred(props []*Proposal, term uint64) []*Proposal {
	if n.cfg.Defer == nil || n.loop.sole {
		return props
	}
	// Config.Defer depends on Config.OnLeader, which follows the turn in which this member has won.
	if n.role.Load().term != term || n.role.Load().leader != n.cfg.ID {
		n.inbox.putBack(props)
		clear(props)
		return props[:0]
	}
	waits := n.cfg.Defer()
	if waits == nil {
		return props
	}
	d := &n.loop.deferred
	return slices.DeleteFunc(props, func(p *Proposal) bool {
		if !waits(&raftpb.Entry{Type: p.typ.Enum(), Data: p.Data}) {
			return false
		}
		p.term.Store(term)
		d.props = append(d.props, p)
		d.bytes += p.size()
		return true
	})
}

// requeueDeferred returns the deferred proposals to the head of the queue, at a tick.
func (n *Node) requeueDeferred() {
	if d := n.loop.deferred; len(d.props) > 0 {
		n.inbox.putBack(d.props)
		n.loop.deferred = deferred{}
	}
}

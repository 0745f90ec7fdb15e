package raftnode

// Recall is Withdraw, and reports whether raft has never seen the proposal. Then it will never be applied.
func (n *Node) Recall(p *Proposal) bool {
	n.inbox.withdraw(p)
	n.inbox.mu.Lock()
	defer n.inbox.mu.Unlock()
	return p.withdrawn && p.Term() == 0
}

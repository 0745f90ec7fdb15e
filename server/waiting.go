package server

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/standing"
)

// Waiting returns the reason why this member is not ready, or "" if it has only just started.
func (n *Node) Waiting() string {
	connected, missing := n.members.Voters()
	verdict, reason := n.keeper.Verdict()
	switch {
	case verdict == standing.Aside:
		return "it stands aside: " + reason
	case time.Since(n.started) < 2*n.cfg.electionTimeout():
		return ""
	case verdict != standing.Wait && n.Leader() == 0 && n.unmoved() != "":
		return n.unmoved()
	case verdict == standing.Join && n.Leader() == 0, verdict == standing.Wait && (!n.fresh || connected > len(missing)):
		return reason
	case connected <= len(missing):
		var urls []string
		for _, m := range missing {
			urls = append(urls, m.PeerURLs...)
		}
		return fmt.Sprintf("it waits for more members: %d of %d are connected; there is no connection to %s",
			connected, connected+len(missing), strings.Join(urls, ", "))
	case n.Leader() == 0:
		return "it waits until the members have elected a leader"
	}
	return "it waits until the cluster has stored its name and client URLs"
}

// unmoved returns why the others may not call this member if Config.KeepPeerURLs keeps it from moving, or "".
func (n *Node) unmoved() string {
	me, own := n.members.Get(n.id), n.advertised.Load().peer
	if !n.cfg.KeepPeerURLs || me == nil || len(own) == 0 || slices.ContainsFunc(own, func(u string) bool { return slices.Contains(me.PeerURLs, u) }) {
		return ""
	}
	return fmt.Sprintf("it waits for a leader: it advertises %s, but with --keep-peer-urls the others call only its stored address %s; "+
		"if it has moved and is no copy, use coordd member update", strings.Join(own, ", "), strings.Join(me.PeerURLs, ", "))
}

// asideReason returns why this member stands aside, or "" if it does not. Every request calls it.
func (n *Node) asideReason() string {
	if verdict, reason := n.keeper.Verdict(); verdict == standing.Aside {
		return reason
	}
	return ""
}

// splitReason describes the two clusters between which an operator must choose, or returns "" if there is only one.
func (n *Node) splitReason() string { return n.keeper.Split() }

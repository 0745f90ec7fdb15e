package admission

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/cluster/splitbrain"
)

// Waiting returns the reason why this member is not ready, or "" if it has only just started.
func (ac *Controller) Waiting() string {
	connected, missing := ac.parts.Members.Voters()
	verdict, reason := ac.Detector.Verdict()
	switch {
	case verdict == splitbrain.Quarantine:
		return "it stands aside: " + reason
	case time.Since(ac.started) < 2*ac.o.electionTimeout():
		return ""
	case verdict != splitbrain.Wait && ac.o.Leader() == 0 && ac.unmoved() != "":
		return ac.unmoved()
	case verdict == splitbrain.Join && ac.o.Leader() == 0,
		verdict == splitbrain.Wait && (!ac.fresh || connected > len(missing)):
		return reason
	case connected <= len(missing):
		var urls []string
		for _, m := range missing {
			urls = append(urls, m.PeerURLs...)
		}
		return fmt.Sprintf("it waits for more members: %d of %d are connected; there is no connection to %s",
			connected, connected+len(missing), strings.Join(urls, ", "))
	case ac.o.Leader() == 0:
		return "it waits until the members have elected a leader"
	}
	return "it waits until the cluster has stored its name and client URLs"
}

// unmoved returns why the others may not call this member if Options.KeepPeerURLs keeps it from moving, or "".
func (ac *Controller) unmoved() string {
	me, own := ac.parts.Members.Get(ac.id), ac.advertised.Load().peer
	if !ac.o.KeepPeerURLs ||
		me == nil ||
		len(own) == 0 ||
		slices.ContainsFunc(own, func(u string) bool { return slices.Contains(me.PeerURLs, u) }) {
		return ""
	}
	return fmt.Sprintf("it waits for a leader: it advertises %s, but with --keep-peer-urls the others contact only its stored address %s; "+
		"if it has moved and is not a clone, use coordd member update; if most members have moved, start them once without that flag", strings.Join(own, ", "), strings.Join(me.PeerURLs, ", "))
}

// QuarantineReason returns why this member is quarantined, or "" if it is not. Every request calls it.
func (ac *Controller) QuarantineReason() string {
	if verdict, reason := ac.Detector.Verdict(); verdict == splitbrain.Quarantine {
		return reason
	}
	return ""
}

package sim

import (
	"slices"

	"github.com/coordd/coordd/server"
)

// This file has the steps in which an unrelated cluster gets the address and the name of a member.

// rebuild bootstraps a new cluster on one machine while all voters are down. Then the other voters boot.
func (u *careless) rebuild() {
	// A copy in the archive may raise the alarm, too.
	if len(u.voters) == 1 || len(u.others) > 0 {
		return
	}
	reused, rest := u.voters[0], u.voters[1:]
	u.crash(u.voters...)
	rebuilt := u.startNamesake(reused.name, reused.url)
	u.boot(rest...)
	u.awaitNamesakeAlarm(true, rest...)
	u.awaitServing(rebuilt...)

	u.crash(rebuilt...)
	u.awaitNamesakeAlarm(false, rest...)
	u.boot(reused)
	u.awaitReady(reused)
}

// reuseEarly gives the machine of a lost member to an unrelated cluster, before remove removes that member. Both
// clusters must serve all the time, and the removal must end the alarm.
func (u *innocent) reuseEarly(x *installation, lost *host, remove func()) {
	u.announce(x, "gets a namesake of %s", lost.title)
	rest := slices.DeleteFunc(x.members(), func(m *member) bool { return m == lost.member })
	// An empty cluster would be quarantined for callers without a leader.
	u.awaitServing(rest...)
	neighbour := u.startNamesake(lost.title, lost.url)
	u.awaitNamesakeAlarm(true, rest...)

	u.crash(rest...)
	u.boot(rest...)
	u.awaitNamesakeAlarm(true, rest...)
	u.awaitNamesakeAlarm(u.network.certified, neighbour[0])

	remove()
	u.awaitNamesakeAlarm(false, slices.Concat(rest, neighbour)...)
	u.crash(neighbour...)
}

// startNamesake bootstraps a cluster of three, and writes to it. Its first member has the given name and address.
func (u *careless) startNamesake(name, url string) []*member {
	all := []*member{u.addMachine(), u.addMachine(), u.addMachine()}
	all[0].set(func() { all[0].url = url })
	urls := []string{url, all[1].url, all[2].url}
	for _, m := range all {
		m.set(func() {
			m.flags = func(cfg *server.Config) {
				cfg.InitialCluster, cfg.NewCluster, cfg.ClusterToken = "", false, ""
				cfg.Join, cfg.Expect = urls, len(urls)
				cfg.Network = m.forming()
				if m == all[0] {
					cfg.Name = name
				}
			}
		})
	}
	u.boot(all...)
	u.awaitServing(all...)
	u.reached(namesakeServes)
	return all
}

// awaitNamesakeAlarm waits until each member serves, either with the alarm for a namesake or without any alarm SPLIT.
func (u *careless) awaitNamesakeAlarm(want bool, group ...*member) {
	for _, m := range group {
		reached := u.await(recovery, func() bool {
			n, _ := m.serving()
			if n == nil {
				return false
			}
			h := n.Health()
			return h.Ready() && (h.Split != "") == want && h.SplitNamesake == want
		})
		if !reached && !u.failed() {
			u.violate("%s must serve, and have the alarm for a namesake: %t; its state is %s", m.name, want, m.state())
		}
	}
}

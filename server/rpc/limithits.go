package rpc

import (
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

const (
	maxRefusals = 8           // that a member remembers
	refusalAge  = time.Minute // for which it reports them
)

// limitHit is the last time at which a client has reached the limit of a flag.
type limitHit struct {
	client, flag string
	at           time.Time
}

// refuse counts and remembers that a client has reached a limit. The caller holds c.mu.
func (c *clients) refuse(name, flag string) {
	c.refused.WithLabelValues(flag).Inc()
	c.refusals = slices.DeleteFunc(c.refusals, func(r limitHit) bool { return r.client == name && r.flag == flag })
	if len(c.refusals) == maxRefusals {
		c.refusals = slices.Delete(c.refusals, 0, 1)
	}
	c.refusals = append(c.refusals, limitHit{name, flag, time.Now()})
}

// recentRefusals returns the refusals for a report.
func (c *clients) recentRefusals() (list []*coorddpb.Refusal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.refusals {
		if time.Since(r.at) < refusalAge {
			list = append(list, &coorddpb.Refusal{Client: r.client, Flag: r.flag})
		}
	}
	return list
}

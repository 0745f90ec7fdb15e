package server

import (
	"errors"

	"github.com/coordd/coordd/member"
)

// raised waits until n has stored the newest format level, unless a member holds it back. That commit must not
// race with a test that holds up commits or changes the data file.
func (c *cluster) raised(n *Node) {
	c.t.Helper()
	for _, other := range c.nodes {
		if other.versions.Accepted < member.MaxLevel {
			return
		}
	}
	c.eventually("raise the format level", func() error {
		if n.FormatLevel() < member.MaxLevel {
			return errors.New("it is not the newest")
		}
		return n.applier.Flush(within(c.t, testWait))
	})
}

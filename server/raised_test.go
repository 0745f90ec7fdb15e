package server

import (
	"errors"

	"github.com/coordd/coordd/member"
)

// raised waits until n has stored the newest format level. The apply loop waits for that commit, so a test must
// not hold it up.
func (c *cluster) raised(n *Node) {
	c.t.Helper()
	c.eventually("raise the format level", func() error {
		if n.FormatLevel() < member.MaxLevel {
			return errors.New("it is not the newest")
		}
		return n.applier.Flush(within(c.t, testWait))
	})
}

package server

import "github.com/coordd/coordd/member"

// FormatLevel returns the format level of the cluster, as far as this member has applied the log.
func (n *Node) FormatLevel() member.Level { return n.data.Members().Level() }

// acceptedLevel returns the highest format level to which this member lets the cluster rise.
func (c Config) acceptedLevel() member.Level {
	return min(or(c.MaxFormatLevel, member.MaxLevel), member.MaxLevel)
}

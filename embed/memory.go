package embed

import "github.com/coordd/coordd/server/rpc"

// responseBytes returns the memory for all responses. The default shrinks to a fifth of the member's memory.
func (c *Config) responseBytes() uint {
	if c.MemoryBytes == 0 || c.MaxAllResponseBytes != rpc.DefaultMaxAllResponseBytes {
		return c.MaxAllResponseBytes
	}
	return max(uint(min(c.MemoryBytes/5, rpc.DefaultMaxAllResponseBytes)), c.MaxResponseBytes, 4*c.MaxRequestBytes)
}

// SetMemoryBytes changes Config.MemoryBytes for the writes in progress and for responses. The queues of Raft and the
// buffers of connections keep their sizes until the next start.
func (n *Node) SetMemoryBytes(limit int64) {
	c := *n.cfg
	c.MemoryBytes = max(limit, 0)
	n.services.SetMemory(c.MemoryBytes, c.responseBytes())
}

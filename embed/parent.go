package embed

import (
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/protocol"
)

var _ protocol.Child[*client.Client] = ownConn{}

// Parent returns the client through which the node drains and closes all clients of this connection.
func (c ownConn) Parent() *client.Client { return c.n.parent }

package embed

import "github.com/coordd/coordd/client"

// Parent returns the client of the node, so that the other clients of this connection end with the node, too. It
// returns nil while that client is being created.
func (c ownConn) Parent() *client.Client { return c.n.client }

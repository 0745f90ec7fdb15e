package gateway

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"

	"google.golang.org/grpc/peer"
)

// clientConn returns the connection of an HTTP client, or nil. The address of the client has it, see rpc.HTTPPeer.
func clientConn(ctx context.Context) net.Conn {
	if p, ok := peer.FromContext(ctx); ok {
		if a, ok := p.Addr.(interface{ Conn() net.Conn }); ok {
			return a.Conn()
		}
	}
	return nil
}

// chunkedConn returns the connection of a request if net/http sends a flushed response on it in chunks, and nil
// otherwise.
func chunkedConn(r *http.Request) net.Conn {
	if r.ProtoMajor != 1 || r.ProtoMinor < 1 {
		return nil
	}
	return clientConn(r.Context())
}

// writeChunk writes o as one chunk of HTTP/1.1. The response must have been flushed.
//
// Some clients of etcd parse each chunk as one JSON object. net/http makes a chunk of each write, so it would need the
// whole object in memory.
func writeChunk(conn net.Conn, o *object) error {
	_, err := fmt.Fprintf(conn, "%x\r\n", o.size)
	if err == nil {
		err = o.writeTo(conn)
	}
	if err == nil {
		_, err = io.WriteString(conn, "\r\n")
	}
	if err != nil {
		_ = conn.Close() // nothing may follow an incomplete chunk
	}
	return err
}

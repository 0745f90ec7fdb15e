package transport

import "net"

// Fork returns two listeners for the connections to ln. choose decides which of them gets a connection,
// and may take its time: each connection has a goroutine of its own. choose must return soon after closed is
// closed.
//
// Fork accepts nothing before the first Accept on one of the listeners. Closing both closes ln and waits for
// all goroutines.
func Fork(ln net.Listener, choose func(closed <-chan struct{}) (first bool)) (first, second net.Listener) {
	f := newFunnel(ln)
	a, b := f.outlet(), f.outlet()
	f.prepare = func(conn net.Conn) (net.Conn, *outlet, error) {
		if choose(f.preparing.Done()) {
			return conn, a, nil
		}
		return conn, b, nil
	}
	return a, b
}

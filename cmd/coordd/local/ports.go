package local

import (
	"context"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/coordd/coordd/pkg/syserr"
	"github.com/coordd/coordd/pkg/transport"
)

// claimPorts returns an error unless the ports of all members are free. Until release is called, another cluster with
// the same base port waits here, so it finds the ports in use once the members have opened them.
func (c Cluster) claimPorts() (release func(), err error) {
	addresses := slices.Concat(c.addresses())
	release = takeTurn(addresses[0])
	for _, address := range addresses {
		l, err := transport.Listen(context.Background(), "http://"+address)
		if err != nil {
			release()
			return nil, fmt.Errorf("%w; or choose other ports with --base-port and another --data-dir", err)
		}
		_ = l.Close() // It has accepted nothing.
	}
	return release, nil
}

// takeTurn uses the UDP port of an address as a mutex, which has the scope of the TCP port and ends with the process.
// An unrelated program may have that port, so takeTurn returns without it after lockLimit.
func takeTurn(address string) (release func()) {
	for begin := time.Now(); ; time.Sleep(pollPause) {
		conn, err := net.ListenPacket("udp", address)
		if err == nil {
			return func() { _ = conn.Close() } // It is never read or written.
		} else if !syserr.Is(err, syscall.EADDRINUSE) || time.Since(begin) >= lockLimit {
			return func() {}
		}
	}
}

package dial

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// preferPublicSource is IPV6_PREFER_SRC_PUBLIC of RFC 5014.
const preferPublicSource = 2

// preferStableSource is a Control of net.Dialer that avoids temporary IPv6 addresses.
func preferStableSource(network, _ string, conn syscall.RawConn) error {
	if network != "tcp6" {
		return nil
	}
	return conn.Control(func(fd uintptr) {
		// A sandbox may lack this option. The connection then gets the usual address.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_ADDR_PREFERENCES, preferPublicSource)
	})
}

//go:build !linux

package testport

import "net"

// stopListening does nothing, because only Linux can shut down a listener.
func stopListening(*net.TCPListener) {}

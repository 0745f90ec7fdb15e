package main

import (
	"context"
	"time"
)

// A proxy that stops accepts no clients, and a service manager starts the next one only after the exit. A session with
// the default TTL of 10 s survives about 5 s without a proxy. That time must cover the stop, the next start, and the
// client's pause between two attempts to connect.
const (
	// drainTimeout is the time that a proxy has for its last responses after a signal.
	drainTimeout = 1500 * time.Millisecond
	// proxyStopTimeout is the time after which the command exits, whatever the proxy still waits for.
	proxyStopTimeout = 2 * time.Second
)

// stopProxy calls the Close method of a proxy, and waits for at most proxyStopTimeout. Close can outlast its context,
// for example because gRPC waits for a client that is silent in its handshake. The exit closes such connections.
func stopProxy(closeProxy func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		closeProxy(ctx)
	}()
	select {
	case <-closed:
	case <-time.After(proxyStopTimeout):
	}
}

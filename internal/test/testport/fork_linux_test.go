package testport

import (
	"context"
	"net"
	"os/exec"
	"sync"
	"testing"
)

// A port is free at once, even while other tests of the process start programs.
func TestPortIsFreeBesideForks(t *testing.T) {
	port := Reserve(t, 1)
	ctx, stop := context.WithCancel(t.Context())
	var forks sync.WaitGroup
	defer forks.Wait()
	defer stop()
	forks.Go(func() {
		defer stop()
		for n := 0; n < 100 && ctx.Err() == nil; n++ {
			_ = exec.Command("/nonexistent").Run() // the fork precedes the error
		}
	})
	for ctx.Err() == nil {
		if !unused(port) {
			t.Fatal("a child has kept the listener of the previous probe open")
		}
	}
	ln, err := net.Listen("tcp", address(port))
	if err != nil {
		t.Fatal(err)
	}
	_ = ln.Close()
}

package backend

// This file keeps a fault in bbolt's Begin from blocking other goroutines forever.
//
// Begin reads the meta pages in the memory map while it holds locks, and keeps them if it faults or finds no valid
// page. Then no other transaction could end, and the file could not be closed. No check beforehand prevents that, since
// the file can be cut at any moment.
//
// So the file is abandoned after such a fault: bbolt is not called again, and the file keeps its memory map and its
// disk space until the process ends. The price is that a new transaction waits for the running commit. A [View] needs
// no transaction of its own, and does not wait.

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// errAbandoned is the error of each transaction after a fault has left bbolt's locks held.
var errAbandoned = fmt.Errorf("%w: its meta pages could not be read", errDamaged)

// boltGate surrounds the calls of bbolt that take its locks, and keeps Begin from running beside any other such call.
// So no goroutine waits within bbolt at the moment of a fault, and none enters it afterwards.
type boltGate struct {
	// Begin holds both mutexes, in this order. One would not do, because a commit that moves the memory map waits for
	// the rollbacks of all readers.
	commits, rollbacks sync.Mutex
	abandoned          atomic.Bool
}

// enter locks mu, which is a mutex of g. Unless it returns an error, the caller must unlock mu.
func (g *boltGate) enter(mu *sync.Mutex) error {
	mu.Lock()
	if g.abandoned.Load() {
		mu.Unlock()
		return errAbandoned
	}
	return nil
}

package backend

// This file keeps a fault in bbolt's Begin from blocking other goroutines forever.
//
// Begin reads the meta pages in the memory map while it holds locks, and keeps them if it faults or finds no valid
// page. Then no other transaction could end, and the file could not be closed. No check beforehand prevents that, since
// the file can be cut at any moment.
//
// With a known bbolt, the locks are released through its private fields. With any other one, the file is abandoned.
// That would work with each bbolt, but snapshots and defragmentations must then wait for the running commit, and an
// abandoned file keeps its memory map and its disk space until the process ends.

import (
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
)

// errAbandoned is the error of each transaction after a fault has left bbolt's locks held.
var errAbandoned = fmt.Errorf("%w: its meta pages could not be read", errDamaged)

// boltLocks are the private locks of a bbolt.DB.
type boltLocks struct {
	writer *sync.Mutex
	meta   *sync.Mutex
	mmap   *sync.RWMutex
}

// findLocks returns the locks of db, which points to a struct. It returns nil if a name or a type is not as expected.
func findLocks(db any) *boltLocks {
	l := &boltLocks{
		writer: privateField[sync.Mutex](db, "rwlock"),
		meta:   privateField[sync.Mutex](db, "metalock"),
		mmap:   privateField[sync.RWMutex](db, "mmaplock"),
	}
	if l.writer == nil || l.meta == nil || l.mmap == nil {
		return nil
	}
	return l
}

// privateField returns the address of a field of *db, or nil if there is no field with that name and type.
func privateField[T any](db any, name string) *T {
	field := reflect.ValueOf(db).Elem().FieldByName(name)
	if !field.IsValid() || field.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(field.Addr().UnsafePointer())
}

// boltGate surrounds the calls of bbolt that take its locks. If these are unknown, it keeps Begin from running beside
// any other such call. So no goroutine waits within bbolt at the moment of a fault, and none enters it afterwards.
type boltGate struct {
	// locks is nil if they are unknown. Only then are the other fields used.
	locks *boltLocks
	// Begin holds both mutexes, in this order. One would not do, because a commit that moves the memory map waits for
	// the rollbacks of all readers.
	commits, rollbacks sync.Mutex
	abandoned          atomic.Bool
}

// enter locks mu, which is a mutex of g. Unless it returns an error, the caller must call leave.
func (g *boltGate) enter(mu *sync.Mutex) error {
	if g.locks != nil {
		return nil
	}
	mu.Lock()
	if g.abandoned.Load() {
		mu.Unlock()
		return errAbandoned
	}
	return nil
}

func (g *boltGate) leave(mu *sync.Mutex) {
	if g.locks == nil {
		mu.Unlock()
	}
}

// beginFaulted deals with the locks that a panic of Begin has left held. The caller has not left the gate yet.
func (g *boltGate) beginFaulted(writable bool) {
	switch {
	case g.locks == nil:
		g.abandoned.Store(true)
	case writable:
		g.locks.writer.Unlock()
	default:
		g.locks.mmap.RUnlock()
		g.locks.meta.Unlock()
	}
}

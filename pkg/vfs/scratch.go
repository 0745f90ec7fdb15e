package vfs

// This file knows the temporary copies of data that a process has on disk, so that a program can remove them when
// it must end without running its deferred calls.
//
// Code that makes a copy calls [ScratchDir] or [TrackScratch] before it writes any data, and still removes or renames
// the copy itself. A program calls [AbandonScratch] before it ends. The package catches no signals, so it has no effect
// in a program that only imports it.
//
// # Invariant
//
// Once AbandonScratch has begun, every call that tracks or forgets a copy blocks forever. So an owner that forgets its
// copy before it renames it never publishes a half-removed directory, and it never reports the errors that the removal
// causes.
//
// Any goroutine may call the functions. One mutex guards all state, and AbandonScratch never releases it.

import (
	"errors"
	"os"
	"sync"
)

// attempts is the number of times that AbandonScratch tries a removal. The owner of a directory still runs, and can
// create a file in it meanwhile.
const attempts = 5

// tracked is one copy.
type tracked struct{ remove func() error }

var (
	mu     sync.Mutex
	copies = map[*tracked]bool{}
	// observer is the argument of ObserveScratch.
	observer = func(bool) {}
)

// ScratchDir is like [os.MkdirTemp], and tracks the directory. The caller must call remove.
func ScratchDir(parent, pattern string) (dir string, remove func(), err error) {
	// A signal could otherwise end the process between the creation and the tracking.
	mu.Lock()
	defer mu.Unlock()
	c := new(tracked)
	addLocked(c)
	path, err := os.MkdirTemp(parent, pattern)
	if err != nil {
		forgetLocked(c)
		return "", nil, err
	}
	c.remove = func() error { return os.RemoveAll(path) }
	return path, func() {
		// The result of the caller does not depend on the removal.
		_ = c.remove()
		c.forget()
	}, nil
}

// TrackScratch makes [AbandonScratch] remove a file or a directory, until forget is called. forget may be called more
// than once.
func TrackScratch(path string) (forget func()) {
	return TrackScratchFunc(func() error { return os.RemoveAll(path) })
}

// TrackScratchFunc is like [TrackScratch] for a copy with its own way of removal. remove must not call the functions of
// this file.
func TrackScratchFunc(remove func() error) (forget func()) {
	mu.Lock()
	defer mu.Unlock()
	c := &tracked{remove}
	addLocked(c)
	return c.forget
}

func addLocked(c *tracked) {
	copies[c] = true
	if len(copies) == 1 {
		observer(true)
	}
}

func (c *tracked) forget() {
	mu.Lock()
	defer mu.Unlock()
	forgetLocked(c)
}

func forgetLocked(c *tracked) {
	if copies[c] && len(copies) == 1 {
		observer(false)
	}
	delete(copies, c)
}

// ObserveScratch makes the package call f with true before the first copy is tracked, and with false after the last one
// is forgotten. A program calls it at its start. f must not call the functions of this file.
func ObserveScratch(f func(exist bool)) {
	mu.Lock()
	defer mu.Unlock()
	observer = f
}

// AbandonScratch removes all copies. It may be called only once, and the process must end afterwards.
func AbandonScratch() (failures error) {
	mu.Lock()
	for c := range copies {
		err := c.remove()
		for n := 1; err != nil && n < attempts; n++ {
			err = c.remove()
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

package concurrency

import (
	"context"

	"github.com/coordd/coordd/api/lockpb"
)

// RWMutex is a lock that either one writer or any number of readers hold. Sessions get it in the
// order of their calls, so neither readers nor writers starve. A writer is the same as the holder
// of a [Mutex] with the same name. A reader is the same as the holder of a shared lock of the Lock
// service. A session is either one reader or one writer at a time.
type RWMutex struct {
	write, read *Mutex
}

// NewRWMutex returns the lock with a name for a session.
func NewRWMutex(s *Session, name string) *RWMutex {
	read := NewMutex(s, name)
	read.queue.shared = true
	read.value = lockpb.ModeShared
	return &RWMutex{write: NewMutex(s, name), read: read}
}

// Lock acquires the lock for writing. Errors are those of [Mutex.Lock].
func (m *RWMutex) Lock(ctx context.Context) error { return m.write.Lock(ctx) }

// TryLock acquires the lock for writing if there are no holders and no waiters.
func (m *RWMutex) TryLock(ctx context.Context) error { return m.write.TryLock(ctx) }

// Unlock releases the lock that Lock acquired. Errors are those of [Mutex.Unlock].
func (m *RWMutex) Unlock(ctx context.Context) error { return m.write.Unlock(ctx) }

// RLock acquires the lock for reading. Errors are those of [Mutex.Lock].
func (m *RWMutex) RLock(ctx context.Context) error { return m.read.Lock(ctx) }

// TryRLock acquires the lock for reading if all holders and waiters are readers.
func (m *RWMutex) TryRLock(ctx context.Context) error { return m.read.TryLock(ctx) }

// RUnlock releases the lock that RLock acquired. Errors are those of [Mutex.Unlock].
func (m *RWMutex) RUnlock(ctx context.Context) error { return m.read.Unlock(ctx) }

// Writer returns the lock for writing as a Mutex, for its fencing token, key and conditions.
func (m *RWMutex) Writer() *Mutex { return m.write }

// Reader returns the lock for reading as a Mutex.
func (m *RWMutex) Reader() *Mutex { return m.read }

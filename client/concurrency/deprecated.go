package concurrency

import "github.com/coordd/coordd/api/lockpb"

// MutexOption makes a [Mutex] behave like a [Semaphore].
//
// Deprecated: Use [NewSemaphore] and [SemaphoreOption].
type MutexOption = SemaphoreOption

// WithLimit lets n sessions hold a [Mutex] at the same time.
//
// Deprecated: Pass the limit to [NewSemaphore].
func WithLimit(n int64) MutexOption { return func(r *lockpb.LockRequest) { r.Limit = n } }

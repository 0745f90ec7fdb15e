// Package wakeup wakes a goroutine that waits for work.
package wakeup

// Send puts a value into c unless c is full, and never blocks. With a capacity of 1, the receiver wakes at least once
// after each call, and calls that come while it works are merged.
func Send(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

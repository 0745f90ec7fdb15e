//go:build !linux

package pages

// populate does nothing, so the reader of the data waits in page faults.
func populate([]byte) {}

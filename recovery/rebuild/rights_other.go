//go:build !linux

package rebuild

// restrictThread does nothing, because only Linux lets a thread read as root and write as another user.
func (owner) restrictThread() error { return nil }

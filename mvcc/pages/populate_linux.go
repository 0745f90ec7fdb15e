package pages

import "golang.org/x/sys/unix"

// populate waits until data, which begins at a page, is read and mapped. It does nothing before Linux 5.14. After an
// error, the reader of the data gets the fault.
func populate(data []byte) { _ = unix.Madvise(data, unix.MADV_POPULATE_READ) }

// Package cold has a benchmark that compares a verified backup and a restore with cp and sync of the
// same file. The leaves of the file lie in no order, and the page cache has none of it. It needs Linux.
//
//	go test ./bench/cold -bench . -benchtime 1x -timeout 0 -mb 3000
//
// It needs three times that space in the system's temporary directory, which TMPDIR sets. It evicts
// only its own files from the cache. For the file that the member has mapped, that takes the
// capability CAP_SYS_NICE.
package cold

// Package portable tests the program in the places where operating systems differ: it kills processes, replaces data
// files that are open, and renames locked directories.
//
// The tests use only the CLI and no signals, so they run unchanged on Linux, macOS and Windows. make test-windows runs
// them under Wine, with the script wine of this directory.
package portable

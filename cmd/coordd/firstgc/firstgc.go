// Package firstgc postpones the first garbage collection of the program that imports it, unless GOGC is set.
//
// This package is not a supported API: programs should use client or embed.
//
// The initializers of the libraries allocate enough to start a collection before main, which would take a fifth of the
// CPU time of a command such as get. Go initializes a package soon after its imports, so this one comes early enough.
// Only the speed depends on that order.
package firstgc

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
)

// percent doubles the heap at which Go first collects, to 8 MB.
const percent = 200

// Resume restores the usual percentage, unless the first collection has done so. Call it before you set another one.
var Resume = postpone()

func postpone() (resume func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	usual := debug.SetGCPercent(percent)
	resume = sync.OnceFunc(func() { debug.SetGCPercent(usual) })
	runtime.AddCleanup(new([16]byte), func(f func()) { f() }, resume)
	return resume
}

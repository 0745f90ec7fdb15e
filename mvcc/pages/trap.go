package pages

import (
	"errors"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
)

// TrapFaults calls f, which reads a mapped file. It returns ErrDamaged for a fault, and for a panic that the bytes of
// the file can explain. Any other panic is a bug, and continues: a member must not give up an intact file because of
// it. TrapFaults does not cover goroutines that f starts.
func TrapFaults(f func() error) (err error) {
	// The file may have become shorter since it was mapped.
	before := debug.SetPanicOnFault(true)
	returned := false
	defer func() {
		debug.SetPanicOnFault(before)
		// TrapFaults runs for each row, and recover costs time.
		if returned {
			return
		}
		switch p := recover(); {
		case p == nil: // runtime.Goexit
		case causedByFile(p):
			err = damaged("cannot be read: %v", p)
		default:
			panic(p)
		}
	}()
	err = f()
	returned = true
	return err
}

// causedByFile reports whether damage can explain the running panic, whose value is p. Only bbolt and this package
// follow offsets in the file without a check. All other code gets slices, whose reads can only fault.
func causedByFile(p any) bool {
	if _, fault := p.(interface{ Addr() uintptr }); fault {
		return true
	}
	if err, ok := p.(error); ok && errors.Is(err, ErrDamaged) {
		return true
	}
	origin := panicOrigin()
	if strings.HasPrefix(origin, BoltModule) {
		return true
	}
	_, ofRuntime := p.(runtime.Error)
	return ofRuntime && strings.HasPrefix(origin, reflect.TypeFor[File]().PkgPath()+".")
}

// BoltModule is the path of bbolt's module.
const BoltModule = "go.etcd.io/bbolt"

// panicOrigin returns the innermost function outside the standard library that has led to the running panic. If
// deferred functions have passed the panic on, the stack has several panics, and the oldest one counts.
func panicOrigin() (function string) {
	var stack [128]uintptr
	frames := runtime.CallersFrames(stack[:runtime.Callers(0, stack[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		domain, _, hasPath := strings.Cut(frame.Function, "/")
		switch {
		case frame.Function == "runtime.gopanic":
			function = ""
		case function == "" && hasPath && strings.Contains(domain, "."):
			function = frame.Function
		}
	}
	return function
}

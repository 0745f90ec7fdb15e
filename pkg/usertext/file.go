package usertext

import (
	"io/fs"
	"os"
	"sync"
)

// Files reads files that a program needs repeatedly. A pipe, such as <(command) of a shell, can be read only
// once, so Files keeps its content. The zero value is ready for use by any goroutine.
type Files struct {
	pipes sync.Map // by name, a function that returns the content
}

// Read is like os.ReadFile. The caller must not change the result.
func (f *Files) Read(name string) ([]byte, error) {
	if !IsPipe(name) {
		return os.ReadFile(name)
	}
	read, _ := f.pipes.LoadOrStore(name, sync.OnceValues(func() ([]byte, error) { return os.ReadFile(name) }))
	return read.(func() ([]byte, error))()
}

// IsPipe reports whether a file is a pipe.
func IsPipe(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode()&fs.ModeNamedPipe != 0
}

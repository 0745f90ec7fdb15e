package userfile

import (
	"io/fs"
	"os"
	"sync"
)

// TextFiles reads files that a program needs repeatedly. A pipe, such as <(command) of a shell, can be read only
// once, so TextFiles keeps its content. The zero value is ready for use by any goroutine.
//
// A relative name stays with the working directory of its first Read.
type TextFiles struct {
	paths sync.Map // by name, the absolute path
	pipes sync.Map // by name, a function that returns the content
}

// Read is like os.ReadFile, but refuses more than 64 MiB. The caller must not change the result.
func (f *TextFiles) Read(name string) ([]byte, error) {
	name = f.path(name)
	if !IsPipe(name) {
		return Read(name)
	}
	read, _ := f.pipes.LoadOrStore(name, sync.OnceValues(func() ([]byte, error) { return Read(name) }))
	return read.(func() ([]byte, error))()
}

// path returns the absolute path that a name had at its first use.
func (f *TextFiles) path(name string) string {
	path, known := f.paths.Load(name)
	if !known {
		path, _ = f.paths.LoadOrStore(name, CurrentWorkDir().Abs(name))
	}
	return path.(string)
}

// IsPipe reports whether a file is a pipe.
func IsPipe(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode()&fs.ModeNamedPipe != 0
}

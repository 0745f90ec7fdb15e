//go:build !linux

package pace

import "os"

// Pin pins nothing: this system does not tell whether another process reads the file.
func Pin(string) Pinned { return Pinned{} }

func abandoned(*os.File) int64 { return 0 }

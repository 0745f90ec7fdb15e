//go:build !unix

package rebuild

import "io/fs"

func ownerOfFile(fs.FileInfo) owner { return owner{} }

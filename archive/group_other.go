//go:build !unix

package archive

import "io/fs"

func groupID(fs.FileInfo) (int, bool) { return 0, false }

package vfs

// This file and the files inuse_*.go open, rename and replace files that are in use, with the same results on Unix
// and on Windows.
//
// On Unix, each of these operations is one call of package os. Windows renames or deletes an open file only if all who
// have opened it allow that, which [OpenFile] does. Even then, it does not rename another file over it.
//
// # Replacing a file on Windows
//
// [ReplaceOpenFile] takes four steps there:
//
//  1. It renames the old file to NAME.replaced.
//  2. It renames the new file to NAME.
//  3. It renames the old file to NAME.discarded-RANDOM, because its readers may outlast the next replacement.
//  4. It deletes that file. Windows may refuse while the file is mapped, so its last user calls [DeleteDiscarded].
//
// [RecoverReplace] undoes a replacement that was interrupted before step 2, and finishes any other. So the caller finds
// one of the two states that an atomic rename can leave. ReplaceOpenFile succeeds only after step 3, and a discarded
// file never returns. Therefore outdated contents cannot take the place of a file that is lost later.
//
// This protects against the end of a process. Whether the steps keep their order after a power cut is not tested.
//
// The caller must hold a lock that excludes other calls of ReplaceOpenFile and RecoverReplace for the same name.

import "os"

// Open opens a file for reading, with [OpenFile].
func Open(name string) (*os.File, error) { return OpenFile(name, os.O_RDONLY, 0) }

// Package userfile finds, reads and decodes the files that a user names, such as settings, certificates, keys and
// passwords.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Read] reads a file that is needed whole.
//   - [DecodeText] decodes text as editors and shells save it (text.go). [TextFiles] also keeps the content of pipes.
//   - [WorkDir] keeps relative paths at their files when the working directory changes (workdir.go).
//
// # Limits of reads
//
// A wrong name may be that of a device, a pipe without an end or a data file, so each read has a limit. The limit
// counts the bytes that arrive, because pipes and devices have no size. There is no limit on time, because the writer
// of a pipe may be waiting for a passphrase.
package userfile

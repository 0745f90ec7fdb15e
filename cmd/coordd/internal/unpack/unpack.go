// Package unpack takes a snapshot out of a compressed file or an archive: gzip, zstd, bzip2, zip and tar. All but zip
// may be within another one. Formats and snapshots are recognized by their first bytes, so names and other files in
// an archive do not matter.
//
// bbolt needs a file, so the snapshot is written to a temporary one. Its size is bounded by what its own first pages
// declare, and that must fit on the disk. The package checks nothing else: the caller reads the result like any
// snapshot.
package unpack

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
	"cmp"
	"compress/bzip2"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/coordd/coordd/internal/disk/scratch"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

type format int

const (
	other format = iota
	dataFile
	inGzip
	inZstd
	inBzip2
	inZip
	inTar
)

const (
	headBytes = 65 << 10 // the beginning of a file, with both meta pages
	maxDepth  = 4        // of formats within each other
	maxWindow = 1 << 30  // memory for zstd, which only --long=31 exceeds
	slack     = 64 << 20 // a data file grows in steps, and a snapshot ends with its checksum
)

func formatOf(head []byte) format {
	at := func(offset int, magic string) bool {
		return len(head) >= offset && bytes.HasPrefix(head[offset:], []byte(magic))
	}
	switch _, isData := backend.DeclaredSize(head); {
	case isData:
		return dataFile
	case at(257, "ustar"):
		return inTar
	case at(0, "\x1f\x8b"):
		return inGzip
	case at(0, "\x28\xb5\x2f\xfd"), at(0, "\x50\x2a\x4d\x18"): // pzstd begins with a frame to skip
		return inZstd
	case at(0, "BZh"):
		return inBzip2
	case at(0, "PK\x03\x04"):
		return inZip
	}
	return other
}

// Options are the options of [Snapshot].
type Options struct {
	// Dir is the directory for the temporary file.
	Dir  string
	Free func(dir string) (int64, error) // returns the free space of a disk
	// Progress is called with the number of unpacked bytes and their total.
	Progress func(done, size int64)
}

// Snapshot returns the path of the snapshot in a file, and a function that removes it. For anything but the formats
// of this package, also for a path that cannot be read, it returns the path itself.
func Snapshot(ctx context.Context, path string, o Options) (plain string, remove func(), err error) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return path, func() {}, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return path, func() {}, nil
	}
	defer func() { _ = f.Close() }() // only read
	in := bufio.NewReaderSize(f, 512)
	head, _ := in.Peek(512) // a short file has no format
	kind := formatOf(head)
	if kind == other || kind == dataFile {
		return path, func() {}, nil
	}
	dir, remove, err := scratch.Dir(o.Dir, "coordd-snapshot.*.part")
	if err != nil {
		return "", nil, &SpaceError{err}
	}
	u := &unpacker{Options: o, ctx: ctx, to: filepath.Join(dir, "db")}
	if kind == inZip {
		err = u.zip(f, info.Size())
	} else {
		err = u.stream(in, filepath.Base(path), 0)
	}
	if err == nil && u.found == "" {
		err = errors.New("it contains no snapshot")
	}
	if err != nil {
		remove()
		return "", nil, fmt.Errorf("cannot unpack %s: %w", path, cmp.Or(context.Cause(ctx), err))
	}
	return u.to, remove, nil
}

// SpaceError is an error of the temporary file. The snapshot may be intact.
type SpaceError struct{ Err error }

// Error implements error.
func (e *SpaceError) Error() string { return "cannot write the unpacked snapshot: " + e.Err.Error() }

// Unwrap returns the cause.
func (e *SpaceError) Unwrap() error { return e.Err }

// unpacker looks for the only snapshot in a file.
type unpacker struct {
	Options
	ctx   context.Context
	to    string
	found string // the name of the snapshot
}

// reader is an io.Reader.
type reader func([]byte) (int, error)

func (r reader) Read(p []byte) (int, error) { return r(p) }

func damaged(err error) error {
	return fmt.Errorf("it is incomplete or damaged (%w); use another copy", err)
}

// stream looks into a file that is depth formats deep.
func (u *unpacker) stream(r io.Reader, name string, depth int) error {
	in := bufio.NewReaderSize(reader(func(p []byte) (int, error) {
		if err := u.ctx.Err(); err != nil {
			return 0, err
		}
		return r.Read(p)
	}), headBytes)
	head, err := in.Peek(headBytes)
	if err != nil && err != io.EOF {
		return damaged(err)
	}
	switch kind := formatOf(head); {
	case kind == dataFile:
		size, _ := backend.DeclaredSize(head)
		return u.write(in, name, size)
	case depth == maxDepth:
	case kind == inTar:
		if err := u.tar(tar.NewReader(in), depth); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, io.LimitReader(in, slack)); err != nil { // the checksum of a compression is at its end
			return damaged(err)
		}
	case kind == inZip: // its directory is at its end, and a stream cannot return from there
		return fmt.Errorf("it has the zip file %q inside; unpack the outer file first", name)
	case kind == inBzip2:
		return u.stream(bzip2.NewReader(in), name, depth+1)
	case kind == inGzip:
		z, err := gzip.NewReader(in)
		if err != nil {
			return damaged(err)
		}
		return u.stream(z, name, depth+1)
	case kind == inZstd:
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return err
		}
		defer z.Close()
		return u.stream(z, name, depth+1)
	}
	return nil
}

func (u *unpacker) tar(r *tar.Reader, depth int) error {
	for {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return damaged(err)
		}
		if err := u.stream(r, h.Name, depth+1); err != nil {
			return err
		}
	}
}

func (u *unpacker) zip(f io.ReaderAt, size int64) error {
	r, err := zip.NewReader(f, size)
	if err != nil {
		return damaged(err)
	}
	for _, file := range r.File {
		const encrypted = 1
		content, err := file.Open()
		if file.Flags&encrypted != 0 || errors.Is(err, zip.ErrAlgorithm) {
			return fmt.Errorf("%q has a password or a rare compression; unpack it with unzip first", file.Name)
		}
		if err != nil {
			return damaged(err)
		}
		if err := errors.Join(u.stream(content, file.Name, 1), content.Close()); err != nil {
			return err
		}
	}
	return nil
}

// write writes a snapshot to the temporary file.
func (u *unpacker) write(in io.Reader, name string, size int64) error {
	if u.found != "" {
		return fmt.Errorf("it has several snapshots, such as %q and %q; unpack the one that you need", u.found, name)
	}
	u.found = name
	if err := vfs.CheckSpace(u.Free, filepath.Dir(u.to), size); err != nil {
		return &SpaceError{err}
	}
	f, err := os.OpenFile(u.to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return &SpaceError{err}
	}
	err = u.copy(f, in, size)
	if failed := f.Close(); err == nil && failed != nil {
		return &SpaceError{failed}
	}
	return err
}

func (u *unpacker) copy(w io.Writer, r io.Reader, size int64) error {
	buffer := make([]byte, 1<<20)
	for done := int64(0); ; {
		n, err := r.Read(buffer)
		if done += int64(n); done > size+slack {
			return fmt.Errorf("it expands far beyond the %d MB that its snapshot declares; use another copy", vfs.Megabytes(size))
		}
		if _, err := w.Write(buffer[:n]); err != nil {
			return &SpaceError{err}
		}
		u.Progress(min(done, size), size)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return damaged(err)
		}
	}
}

package archive

import (
	"bufio"
	"context"
	"crypto/sha256"
	"io"
	"slices"
)

const (
	// smallBase is the size up to which a check reads a whole base, and not only its ends.
	smallBase = 1 << 20
	// chunkEnd is the size of the empty frame and the checksum at the end of a chunk.
	chunkEnd = 4 + sha256.Size
)

// sampler reads a few of the objects that a restore needs, and other ones each time.
type sampler struct {
	ended Base // the last one whose end was found
	// A pass reads the logs up to the index until, one for each check. It has read those up to done.
	done, until uint64
}

// read reads the last base of a period or its ends, the last log, and one of the logs between them.
func (s *sampler) read(ctx context.Context, a *Archive, p *Period) error {
	b := p.lastBase()
	logs := p.LogsFrom(b.At.Index + 1)
	if err := s.readBase(ctx, a, b); err != nil || len(logs) == 0 {
		return err
	}
	if _, err := a.ReadLog(ctx, logs[len(logs)-1], nil); err != nil || len(logs) == 1 {
		return err
	}
	i := slices.IndexFunc(logs, func(l Log) bool { return l.Size < chunkEnd })
	if i < 0 {
		i = slices.IndexFunc(logs, func(l Log) bool { return s.done < l.To.Index && l.To.Index <= s.until })
	}
	if i < 0 {
		i = 0
		s.done = 0
		s.until = logs[len(logs)-2].To.Index
	}
	if _, err := a.ReadLog(ctx, logs[i], nil); err != nil {
		return err // the next check reads the same log
	}
	s.done = logs[i].To.Index
	return nil
}

func (s *sampler) readBase(ctx context.Context, a *Archive, b Base) error {
	if b.Size <= smallBase {
		return a.ReadBase(ctx, b, nil)
	}
	if b != s.ended {
		dog := newWatchdog(ctx)
		if err := dog.End(a.findEnd(dog.Ctx, b)); err != nil {
			return a.named(b.Name(), err)
		}
		s.ended = b
	}
	return a.read(ctx, b.Name(), func(in *bufio.Reader) error {
		c, err := openChunk(in)
		if err == nil && (c.Base == nil || c.Base.Name() != b.Name()) {
			return damaged("it has the contents of another object")
		}
		return err
	})
}

// findEnd checks that a base has an empty frame before its checksum. A copy that was interrupted has none.
func (a *Archive) findEnd(ctx context.Context, b Base) error {
	r, err := a.Get(ctx, b.Name())
	if err != nil {
		return err
	}
	defer r.Close() //nolint:errcheck // only read
	switch whole := r.(type) {
	case *dirFile:
		_, err = whole.file.Seek(b.Size-chunkEnd, io.SeekStart)
	case Resumer:
		if r, err = whole.Resume(ctx, b.Size-chunkEnd); err == nil {
			defer r.Close() //nolint:errcheck // only read
		}
	default:
		_, err = io.CopyN(io.Discard, r, b.Size-chunkEnd)
	}
	var length [4]byte
	if err == nil {
		_, err = io.ReadFull(r, length[:])
	}
	if err == nil && length != [4]byte{} {
		return damaged("its end is missing")
	}
	return err
}

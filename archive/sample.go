package archive

import (
	"bufio"
	"context"
	"crypto/sha256"
	"io"
	"slices"
)

const (
	// smallSnapshot is the size up to which a check reads a whole snapshot, and not only its ends.
	smallSnapshot = 1 << 20
	// chunkEnd is the size of the empty frame and the checksum at the end of a chunk.
	chunkEnd = 4 + sha256.Size
)

// sampler reads a few of the objects that a restore needs, and other ones each time.
type sampler struct {
	ended Snapshot // the last one whose end was found
	// A pass reads the logs up to the index until, one for each check. It has read those up to done.
	done, until uint64
	// run has only the run that was unfolded last, so that each check need not list it again.
	run *Window
}

// read reads the last snapshot of a window or its ends, the last log, and one of the logs between them.
func (s *sampler) read(ctx context.Context, a *Archive, w *Window) error {
	b := w.lastSnapshot()
	logs := w.LogsFrom(b.At.Index + 1)
	if err := s.readSnapshot(ctx, a, b); err != nil || len(logs) == 0 {
		return err
	}
	newest, err := s.find(ctx, a, logs[len(logs)-1:], func(l Log) bool { return l.To == w.End() })
	if err != nil {
		return err
	}
	if _, err := a.ReadLog(ctx, newest, nil); err != nil || newest == logs[0] {
		return err
	}
	next, err := s.find(ctx, a, logs, func(l Log) bool { return l.stub() && l.To.Index > b.At.Index })
	if err == nil && next == (Log{}) {
		next, err = s.nextOfPass(ctx, a, logs, b.At.Index)
	}
	if err != nil {
		return err
	}
	// After an error, the next check reads the same log.
	if _, err := a.ReadLog(ctx, next, nil); err != nil {
		return err
	}
	s.done = next.To.Index
	return nil
}

// nextOfPass returns the log whose turn it is, among those after the index of a snapshot.
func (s *sampler) nextOfPass(ctx context.Context, a *Archive, logs []Log, snapshot uint64) (Log, error) {
	unread := func(l Log) bool { return l.To.Index > max(s.done, snapshot) }
	next, err := s.find(ctx, a, logs, unread)
	if err != nil || next != (Log{}) && next.To.Index <= s.until {
		return next, err
	}
	s.done = 0
	s.until = logs[len(logs)-1].To.Index - 1
	return s.find(ctx, a, logs, unread)
}

// find returns the first log that fits, or zero. It looks into those runs that fit.
func (s *sampler) find(ctx context.Context, a *Archive, logs []Log, fits func(Log) bool) (Log, error) {
	for _, item := range logs {
		if !fits(item) {
			continue
		}
		if !item.isRun() {
			return item, nil
		}
		if s.run == nil || s.run.Logs[0] != item {
			s.run = &Window{Logs: []Log{item}}
		}
		parts, err := a.unfold(ctx, s.run, item)
		if err != nil {
			return Log{}, err
		}
		if i := slices.IndexFunc(parts.Logs, fits); i >= 0 {
			return parts.Logs[i], nil
		}
	}
	return Log{}, nil
}

func (s *sampler) readSnapshot(ctx context.Context, a *Archive, b Snapshot) error {
	if b.Size <= smallSnapshot {
		return a.ReadSnapshot(ctx, b, nil)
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
		if err == nil && (c.Snapshot == nil || c.Snapshot.Name() != b.Name()) {
			return damaged("it has the contents of another object")
		}
		return err
	})
}

// findEnd checks that a snapshot has an empty frame before its checksum. A copy that was interrupted has none.
func (a *Archive) findEnd(ctx context.Context, b Snapshot) error {
	r, err := a.Get(ctx, b.Name())
	if err != nil {
		return err
	}
	defer r.Close() // it was only read, so an error loses nothing
	switch whole := r.(type) {
	case *dirFile:
		_, err = whole.file.Seek(b.Size-chunkEnd, io.SeekStart)
	case Resumer:
		if r, err = whole.Resume(ctx, b.Size-chunkEnd); err == nil {
			defer r.Close() // it was only read, so an error loses nothing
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

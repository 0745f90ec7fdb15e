package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/internal/disk/pace"
)

const (
	// maxPiece is the largest number of bytes that a pacer lets through at once.
	maxPiece = 1 << 20
	// piecesPerSecond makes the pieces smaller under a low limit. A long wait for one would look like a stall, and
	// would hide the end of the leadership.
	piecesPerSecond = 8
)

// pacer sets the speed at which this member sends data files to the others. Each file yields to the WAL. The
// operator's limit is for all files together.
type pacer struct {
	disk  *pace.Pacer
	limit *rate.Limiter // nil = none
	leads func() bool   // reports whether this member is the leader
}

// newPacer returns a pacer for a number of bytes per second. 0 means no limit.
func newPacer(disk *pace.Pacer, bytesPerSecond int64) pacer {
	if bytesPerSecond <= 0 {
		return pacer{disk: disk}
	}
	piece := min(max(bytesPerSecond/piecesPerSecond, 1), maxPiece)
	return pacer{disk: disk, limit: rate.NewLimiter(rate.Limit(bytesPerSecond), int(piece))}
}

// pacedFile is a data file that is sent at the rate of a pacer. Sending ends with an error if ctx ends,
// or if this member is not the leader any more. The next leader then sends its own data file.
type pacedFile struct {
	io.WriterTo
	ctx  context.Context
	pace pacer
}

// WriteTo writes the data file to w.
func (f pacedFile) WriteTo(w io.Writer) (int64, error) {
	return f.WriterTo.WriteTo(pacedWriter{f, f.pace.disk.Job(), w})
}

type pacedWriter struct {
	file pacedFile
	job  *pace.Job
	w    io.Writer
}

// Write waits until the WAL and the limit allow to write p.
func (w pacedWriter) Write(p []byte) (written int, err error) {
	for len(p) > 0 {
		if !w.file.pace.leads() {
			return written, errs.ErrLeaderChanged
		}
		if err := w.job.Yield(w.file.ctx); err != nil {
			return written, err
		}
		part := p[:min(len(p), maxPiece)]
		if limit := w.file.pace.limit; limit != nil {
			part = part[:min(len(part), limit.Burst())]
			if err := limit.WaitN(w.file.ctx, len(part)); err != nil {
				return written, err
			}
		}
		n, err := w.w.Write(part)
		written += n
		if err != nil {
			return written, err
		}
		p = p[n:]
	}
	return written, nil
}

// errReceiving refuses a data file while another one arrives. The leader tries again later.
var errReceiving = errors.New("server: this member is still receiving another snapshot")

// arrival is a data file that this member is receiving.
type arrival struct {
	io.Reader
	size int64
	read atomic.Int64
}

// Read reads the next part of the data file.
func (a *arrival) Read(p []byte) (int, error) {
	n, err := a.Reader.Read(p)
	a.read.Add(int64(n))
	return n, err
}

// String describes the progress, for the status of the member.
func (a *arrival) String() string {
	return fmt.Sprintf("receiving a snapshot of the leader: %d of %d MB", a.read.Load()>>20, a.size>>20)
}

package replay

import (
	"cmp"
	"context"
	"iter"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/semaphore"

	"github.com/coordd/coordd/archive"
)

const (
	// readAheadLogs and readAheadBytes limit the logs that are read before the replay needs them. A larger log is read
	// alone.
	readAheadLogs  = 16
	readAheadBytes = 16 << 20
)

// indexRange is the entries that a replay still needs: those above the index after, up to the index until.
type indexRange struct{ after, until uint64 }

// decodedChunk is a chunk with those of its entries that the replay needs, which may be none.
type decodedChunk struct {
	archive.Header
	log     archive.Log
	entries []*raftpb.Entry
}

// download is a log that a goroutine reads. Its chunks and err are valid once done is closed.
type download struct {
	log    archive.Log
	done   chan struct{}
	chunks []archive.Chunk
	err    error
}

// readAhead returns the chunks of the needed logs of a window in order.
// Goroutines download several logs, and one decodes the next chunk.
//
// It returns each needed entry once, and decrypts only the chunks that have one. A merged log can have chunks for
// other encryption recipients before and after the needed ones.
func readAhead(ctx context.Context, a *archive.Archive, w *archive.Window, need indexRange) iter.Seq2[decodedChunk, error] {
	return func(yield func(decodedChunk, error) bool) {
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		budget, downloads := semaphore.NewWeighted(readAheadBytes), make(chan *download, readAheadLogs)
		logs := a.Logs(ctx, w, need.after+1, need.until)
		// unlisted may be read only after downloads is closed.
		var unlisted error
		wg.Go(func() {
			defer close(downloads)
			for l, err := range logs {
				if err != nil {
					unlisted = err
					return
				}
				f := &download{log: l, done: make(chan struct{})}
				if budget.Acquire(ctx, min(l.Size, readAheadBytes)) != nil || !send(ctx, downloads, f) {
					return
				}
				wg.Go(func() {
					defer close(f.done)
					f.chunks, f.err = a.ReadLog(ctx, l, nil)
				})
			}
		})
		// failed may be read only after parts is closed.
		var failed error
		parts := make(chan decodedChunk)
		wg.Go(func() {
			defer close(parts)
			for f := range downloads {
				if failed = decode(ctx, a, f, &need, parts); failed != nil {
					return
				}
				budget.Release(min(f.log.Size, readAheadBytes))
			}
			failed = cmp.Or(context.Cause(ctx), unlisted)
		})
		for part := range parts {
			if !yield(part, nil) {
				return
			}
		}
		if failed != nil {
			yield(decodedChunk{}, failed)
		}
	}
}

// decode waits for a download, and sends its chunks. It removes their entries from need.
func decode(ctx context.Context, a *archive.Archive, f *download, need *indexRange, to chan<- decodedChunk) error {
	if <-f.done; f.err != nil {
		return f.err
	}
	for _, c := range f.chunks {
		part := decodedChunk{Header: c.Header, log: f.log}
		if after, until := max(need.after, c.From.Index), min(need.until, c.Last()); after < until {
			entries, err := a.Entries(f.log, c)
			if err != nil {
				return err
			}
			part.entries = entries[after-c.From.Index : until-c.From.Index]
			need.after = until
		}
		if !send(ctx, to, part) {
			return context.Cause(ctx)
		}
	}
	return nil
}

func send[T any](ctx context.Context, to chan<- T, value T) bool {
	select {
	case to <- value:
		return true
	case <-ctx.Done():
		return false
	}
}

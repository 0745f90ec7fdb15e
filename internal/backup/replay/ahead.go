package replay

import (
	"context"
	"iter"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/semaphore"

	"github.com/coordd/coordd/internal/backup/archive"
)

const (
	// aheadLogs and aheadBytes limit the logs that are read before the replay needs them. A larger one is read alone.
	aheadLogs  = 16
	aheadBytes = 16 << 20
)

// span is the entries that a replay still needs: those above the index after, up to the index until.
type span struct{ after, until uint64 }

// decoded is a chunk with those of its entries that the replay needs, which may be none.
type decoded struct {
	archive.Header
	log     archive.Log
	entries []*raftpb.Entry
}

// fetch is the download of a log.
type fetch struct {
	log    archive.Log
	done   chan struct{}
	chunks []archive.Chunk
	err    error
}

// readAhead returns the chunks of logs in order. Goroutines download several logs, and one decodes the next chunk.
//
// It returns each needed entry once, and decrypts only the chunks that have one. A merged log can have chunks for
// other recipients before and after those.
func readAhead(ctx context.Context, a *archive.Archive, logs []archive.Log, need span) iter.Seq2[decoded, error] {
	return func(yield func(decoded, error) bool) {
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		room, fetches := semaphore.NewWeighted(aheadBytes), make(chan *fetch, aheadLogs)
		wg.Go(func() {
			defer close(fetches)
			for _, l := range logs {
				f := &fetch{log: l, done: make(chan struct{})}
				if room.Acquire(ctx, min(l.Size, aheadBytes)) != nil || !send(ctx, fetches, f) {
					return
				}
				wg.Go(func() {
					defer close(f.done)
					f.chunks, f.err = a.ReadLog(ctx, l, nil)
				})
			}
		})
		var failed error // valid when parts is closed
		parts := make(chan decoded)
		wg.Go(func() {
			defer close(parts)
			for f := range fetches {
				if failed = decode(ctx, a, f, &need, parts); failed != nil {
					return
				}
				room.Release(min(f.log.Size, aheadBytes))
			}
			failed = context.Cause(ctx)
		})
		for part := range parts {
			if !yield(part, nil) {
				return
			}
		}
		if failed != nil {
			yield(decoded{}, failed)
		}
	}
}

// decode waits for a download, and sends its chunks. It removes their entries from need.
func decode(ctx context.Context, a *archive.Archive, f *fetch, need *span, to chan<- decoded) error {
	if <-f.done; f.err != nil {
		return f.err
	}
	for _, c := range f.chunks {
		part := decoded{Header: c.Header, log: f.log}
		if after, until := max(need.after, c.From.Index), min(need.until, c.Last()); after < until {
			entries, err := a.Entries(f.log, c)
			if err != nil {
				return err
			}
			part.entries, need.after = entries[after-c.From.Index:until-c.From.Index], until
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

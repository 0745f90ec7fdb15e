// Package ls reads the entries of the command ls through a client. Package keytree explains folders and levels.
//
// A folder that lies within one response is counted and opened from that response. The last folder of a response is
// carried over to the next one, and only a folder that fills a response needs reads of its own. So many small folders
// cost few calls. A listing keeps at most two responses for each open folder. The package has no goroutines and no
// locks of its own.
package ls

import (
	"bytes"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/base/fanout"
	"github.com/coordd/coordd/internal/operator/history"
	"github.com/coordd/coordd/internal/operator/keytree"
	"github.com/coordd/coordd/internal/operator/locklist"
)

const (
	// maxBatch is the largest number of keys in one read without values.
	maxBatch = 5000
	// maxValues is the same with values.
	maxValues = 500
)

// Entry is a key or a folder.
type Entry struct {
	Key    []byte `json:"key"`
	Folder bool   `json:"folder"`
	// Keys is the number of keys. It is set with Listing.Count.
	Keys *int64 `json:"keys,omitempty"`
	// Bytes is the size of the values. It is set with Listing.Size.
	Bytes *int64 `json:"bytes,omitempty"`

	Depth int    `json:"-"` // number of listed folders that contain the entry
	Name  []byte `json:"-"` // Key without these folders
}

// Listing describes what to list.
type Listing struct {
	Client *client.Client
	// Timeout limits the wait for each response.
	Timeout     time.Duration
	Depth       int // number of levels
	Count, Size bool
	Show        func(Entry) error // gets the entries in the order of their keys

	shown int64 // number of entries so far, at all depths
}

// Run lists the entries below a prefix. If the prefix only lacks the slash of its one entry, Run lists that folder.
// If only is not nil, it is the part of the prefix that the user may read.
func (l *Listing) Run(ctx context.Context, prefix []byte, only keytree.Scope) error {
	sc := only
	if sc == nil {
		sc = keytree.Scope{keytree.PrefixSpan(prefix)}
	}
	if !bytes.HasSuffix(prefix, []byte("/")) {
		folder := keytree.PrefixSpan(append(slices.Clip(prefix), '/'))
		beside := append(sc.Within(keytree.Span{To: folder.From}), sc.From(folder.To)...)
		if others, _, err := keytree.Reader(l.read).Count(ctx, beside, false); err != nil {
			return err
		} else if others == 0 {
			prefix, sc = folder.From, sc.Within(folder)
		}
	}
	return l.level(ctx, prefix, nil, sc, 0)
}

// level shows the entries below a prefix, and those of its folders down to l.Depth. Their first keys are in kvs, and
// the others are in unread.
func (l *Listing) level(
	ctx context.Context, prefix []byte, kvs []*kvpb.KeyValue, unread keytree.Scope, depth int,
) error {
	for {
		found := keytree.Entries(prefix, kvs)
		var carried []*kvpb.KeyValue
		for i, f := range found {
			var more keytree.Scope
			if i == len(found)-1 {
				if i > 0 && l.needsKeys(depth) && len(unread.Within(f.Span)) > 0 {
					carried = f.Read
					break
				}
				more, unread = unread.Within(f.Span), unread.From(f.Span.To)
			}
			if err := l.entry(ctx, prefix, f, more, depth); err != nil {
				return err
			}
		}
		if len(unread) == 0 {
			return nil
		}
		var err error
		if kvs, unread, err = keytree.Reader(l.read).First(ctx, unread, l.limit(kvs)); err != nil {
			return err
		}
		kvs = slices.Concat(carried, kvs)
	}
}

// needsKeys reports whether a folder at a depth is shown with more than its name.
func (l *Listing) needsKeys(depth int) bool { return l.Count || l.Size || depth+1 < l.Depth }

// limit returns the number of keys for the read after the one that has returned kvs. Each entry so far pays for a
// batch, so a long list needs few reads, and a list of a few large folders reads few keys.
func (l *Listing) limit(kvs []*kvpb.KeyValue) int64 {
	limit := min(keytree.Batch*max(l.shown, 1), maxBatch)
	if !l.Size {
		return limit
	}
	if len(kvs) == 0 { // the values may be large
		return keytree.Batch
	}
	largest := 1
	for _, kv := range kvs {
		largest = max(largest, kv.SizeVT())
	}
	return min(limit, maxValues, max(keytree.Batch, int64(fanout.Bytes/largest)))
}

// entry shows an entry of the level below a prefix, and the contents of a folder. Its keys are in f.Read and unread.
func (l *Listing) entry(ctx context.Context, prefix []byte, f keytree.Entry, unread keytree.Scope, depth int) error {
	e := Entry{
		Key:    f.Key,
		Folder: f.Pair == nil,
		Depth:  depth,
		Name:   f.Key,
	}
	if depth > 0 {
		e.Name = f.Key[len(prefix):]
	}
	if l.Count {
		n, _, err := keytree.Reader(l.read).Count(ctx, unread, false)
		if err != nil {
			return err
		}
		e.Keys = new(n + int64(len(f.Read)))
	}
	if l.Size {
		size, err := l.size(ctx, f.Read, unread)
		if err != nil {
			return err
		}
		e.Bytes = &size
	}
	l.shown++
	if err := l.Show(e); err != nil || !e.Folder || depth+1 >= l.Depth {
		return err
	}
	return l.level(ctx, e.Key, f.Read, unread, depth+1)
}

// size returns the size of the values in kvs and in unread.
func (l *Listing) size(ctx context.Context, kvs []*kvpb.KeyValue, unread keytree.Scope) (size int64, err error) {
	for _, kv := range kvs {
		size += int64(len(kv.Value))
	}
	if len(unread) == 0 {
		return size, nil
	}
	all := history.Keys{Client: l.Client, Prefix: true, Timeout: l.Timeout}
	for kv, err := range all.Within(unread).At(ctx, 0) {
		if err != nil {
			return 0, err
		}
		size += int64(len(kv.Value))
	}
	return size, nil
}

// read is a [keytree.Reader]. With l.Size, it also reads values. If a response is too large, it reads fewer keys.
func (l *Listing) read(ctx context.Context, r *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	opts := []client.GetOption{client.WithRange(string(r.RangeEnd))}
	if r.CountOnly {
		opts = append(opts, client.WithCountOnly())
	} else if !l.Size {
		opts = append(opts, client.WithKeysOnly())
	}
	for limit := r.Limit; ; limit /= 2 {
		resp, err := l.Client.Get(ctx, string(r.Key), append(opts, client.WithLimit(limit))...)
		if limit <= 1 || locklist.CodeOf(err) != codes.ResourceExhausted {
			return resp, err
		}
	}
}

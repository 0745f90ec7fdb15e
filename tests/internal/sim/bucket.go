package sim

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/archive"
)

var errBucket = errors.New("sim: the bucket fails")

// bucketWeather is what a bucket does to requests. The fractions are probabilities.
type bucketWeather struct {
	fail  float64       // the request has no effect
	stall float64       // it takes seconds, and a write takes effect even if its caller is gone
	mute  float64       // it has its effect, but the answer is lost
	delay time.Duration // of each request
	hangs bool          // no request ends before the weather changes, unless its caller gives up
}

// bucket is a store of objects in memory.
type bucket struct {
	c *cluster

	mu          sync.Mutex // guards the fields below
	rng         *rand.Rand
	objects     map[string][]byte
	weather     bucketWeather
	unreadable  bool // objects can be listed and written, but not read
	noSnapshots bool // uploads of snapshots fail
	requests    int
	writes      int
}

func (b *bucket) set(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *bucket) hanging() (hangs bool) {
	b.set(func() { hangs = b.weather.hangs })
	return hangs
}

// bucketLink implements [archive.Store] for one caller.
type bucketLink struct {
	*bucket
	alive func() bool // of a member; nil for the operator, whose requests never fail
}

// request runs effect with the lock, under the weather.
func (l bucketLink) request(ctx context.Context, effect func()) error {
	if l.alive == nil {
		l.set(effect)
		return nil
	}
	if !l.alive() {
		return errPowerOff
	}
	for l.hanging() {
		if pause(ctx, 100*time.Millisecond); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	var took time.Duration
	var fails, mute bool
	l.set(func() {
		l.requests++
		took = l.weather.delay + time.Duration(l.rng.Int64N(int64(30*time.Millisecond)))
		if l.rng.Float64() < l.weather.stall {
			took = time.Duration(l.rng.Int64N(int64(4 * time.Second)))
		}
		fails, mute = l.rng.Float64() < l.weather.fail, l.rng.Float64() < l.weather.mute
	})
	done := make(chan struct{})
	l.c.wg.Go(func() {
		defer close(done)
		if time.Sleep(took); !fails {
			l.set(effect)
		}
	})
	select {
	case <-done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if fails || mute {
		return errBucket
	}
	return nil
}

// Put implements [archive.Store].
func (l bucketLink) Put(ctx context.Context, name string, data io.Reader, _ int64) error {
	object, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	refused := false
	if l.set(func() { refused = l.noSnapshots && strings.Contains(name, "/base/") }); refused {
		return errBucket
	}
	return l.request(ctx, func() { l.objects[name], l.writes = object, l.writes+1 })
}

// Get implements [archive.Store].
func (l bucketLink) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	var object []byte
	var refused bool
	if err := l.request(ctx, func() { object, refused = l.objects[name], l.unreadable }); err != nil {
		return nil, err
	}
	if refused {
		return nil, fs.ErrPermission
	}
	if object == nil {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(object)), nil
}

// List implements [archive.Store].
func (l bucketLink) List(ctx context.Context, folder, after string) iter.Seq2[archive.Object, error] {
	return func(yield func(archive.Object, error) bool) {
		sizes := map[string]int64{}
		err := l.request(ctx, func() {
			for name, object := range l.objects {
				if rest, ok := strings.CutPrefix(name, folder); ok && name > after {
					sizes[folder+strings.SplitAfter(rest, "/")[0]] = int64(len(object))
				}
			}
		})
		if err != nil {
			yield(archive.Object{}, err)
			return
		}
		for _, name := range slices.Sorted(maps.Keys(sizes)) {
			if !yield(archive.Object{Name: name, Size: sizes[name]}, nil) {
				return
			}
		}
	}
}

// Delete implements [archive.Store].
func (l bucketLink) Delete(ctx context.Context, name string) error {
	return l.request(ctx, func() { delete(l.objects, name) })
}

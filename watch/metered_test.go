package watch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/pkg/budget"
)

// nextMetered returns the next responses of a metered stream with their share, which the caller must close.
func nextMetered(ctx context.Context, s *Stream, b *budget.Budget) ([]Response, *budget.Share, error) {
	share := b.Open()
	for {
		got, err := s.Next(budget.NewContext(ctx, share))
		if !errors.Is(err, budget.ErrFull) && !errors.Is(err, budget.ErrTooLarge) {
			share.Complete()
			return got, share, err
		}
		if err := share.Wait(ctx); err != nil {
			return nil, share, err
		}
	}
}

// A pass that does not fit into the budget is dropped, and repeated when there is memory. Other streams go on.
func TestMeteredPassWaitsForMemory(t *testing.T) {
	d := testDB(t, Options{})
	rev := d.put("k", strings.Repeat("x", 100<<10))
	b := budget.New(budget.Config{Call: 1 << 20, All: 1 << 20})
	other := b.Open()
	if err := errors.Join(other.Wait(t.Context()), other.Take(960<<10)); err != nil {
		t.Fatal(err)
	}
	other.Complete()
	s, plain := d.hub.Open(StreamOptions{Metered: true}), d.open(StreamOptions{})
	create(t, s, CreateOptions{Key: []byte("k"), Start: rev})
	create(t, plain, CreateOptions{Key: []byte("k"), Start: rev})
	share := b.Open()
	ctx := budget.NewContext(t.Context(), share)
	if got, err := s.Next(ctx); err != nil || len(got) != 1 || !got[0].Created {
		t.Fatalf("%d responses: %v", len(got), err)
	}
	if got, err := s.Next(ctx); !errors.Is(err, budget.ErrFull) || s.queued.Load() != 0 {
		t.Fatalf("%d responses, %d queued bytes: %v", len(got), s.queued.Load(), err)
	}
	event := fmt.Sprintf("0@%d k=%s@%d", rev, strings.Repeat("x", 100<<10), rev)
	want(t, plain, fmt.Sprintf("0@%d created", rev), event)
	other.Close()
	if err := share.Wait(ctx); err != nil {
		t.Fatal(err)
	}
	got, err := s.Next(ctx)
	if err != nil || len(got) != 1 || text(t, &got[0]) != event {
		t.Fatalf("%d responses: %v", len(got), err)
	}
	if held := b.Stats().Held; held < 100<<10 || held > 101<<10 {
		t.Errorf("the event holds %d bytes", held)
	}
}

// Streams that compete for a small budget get all events in order, also those that exceed the whole budget. Each has
// a watcher that catches up, and one that gets live events meanwhile.
func TestMeteredStreamsGetAllEvents(t *testing.T) {
	const streams, puts = 8, 60
	d := testDB(t, Options{RingBytes: 200 << 10, PassBytes: 100 << 10, QueueBytes: 50 << 10})
	b := budget.New(budget.Config{Call: 256 << 10, All: 512 << 10})
	put := func(i int) int64 {
		return d.put("k", strings.Repeat("x", []int{10, 30 << 10, 9 << 10, 600 << 10}[i%4]))
	}
	first := put(0)
	for i := 1; i < puts/2; i++ {
		put(i)
	}
	var readers sync.WaitGroup
	for i := range int64(streams) {
		s := d.hub.Open(StreamOptions{Metered: true})
		next := []int64{first + i, first + puts/2}
		create(t, s, CreateOptions{Key: []byte("k"), Start: next[0]})
		create(t, s, CreateOptions{Key: []byte("k")})
		readers.Go(func() {
			defer s.Close()
			for min(next[0], next[1]) < first+puts {
				got, share, err := nextMetered(t.Context(), s, b)
				share.Close()
				if err != nil {
					t.Error(err)
					return
				}
				for _, r := range got {
					for _, e := range r.events {
						if e.rev != next[r.WatchID] {
							t.Errorf("watcher %d got revision %d instead of %d", r.WatchID, e.rev, next[r.WatchID])
						}
						next[r.WatchID] = e.rev + 1
					}
				}
			}
		})
	}
	for i := puts / 2; i < puts; i++ {
		put(i)
	}
	readers.Wait()
	if s := b.Stats(); s.Held != 0 || s.Waits == 0 {
		t.Errorf("budget: %+v", s)
	}
}

// Live events enter the queue of a metered stream until it is full. Only the later ones take memory from the budget.
func TestMeteredLiveEvents(t *testing.T) {
	d := testDB(t, Options{QueueBytes: 50 << 10})
	b := budget.New(budget.Config{Call: 1 << 20, All: 4 << 20})
	s := d.hub.Open(StreamOptions{Metered: true})
	create(t, s, CreateOptions{Key: []byte("k")})
	next := func() (events int, held int64) {
		got, share, err := nextMetered(t.Context(), s, b)
		defer share.Close()
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range got {
			events += r.Len()
		}
		return events, share.Held()
	}
	next() // the answer
	d.put("k", strings.Repeat("x", 40<<10))
	if events, held := next(); events != 1 || held != 0 {
		t.Errorf("%d small events hold %d bytes", events, held)
	}
	for range 3 { // the queue is full before the last revision of the batch
		d.txn(op{key: "k", value: strings.Repeat("x", 40<<10)})
	}
	d.publish()
	if events, held := next(); events != 2 || held != 0 {
		t.Errorf("%d queued events hold %d bytes", events, held)
	}
	if events, held := next(); events != 1 || held < 40<<10 {
		t.Errorf("%d events of a pass hold %d bytes", events, held)
	}
}

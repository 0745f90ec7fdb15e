package typed

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
)

// Follow keeps the last valid value in memory until ctx ends, and returns a function that reads it.
// That function waits only for the first answer of the cluster, so its result may be out of date.
// Its callers share the value, and must not change it.
//
// Follow calls report, unless it is nil, for each invalid value. If Follow has not seen the valid value
// before that one, as after a restart, the function returns a [*DecodeError] until the value is corrected.
// So a process has the value of the other processes, or none. When Follow cannot continue, the function
// returns the cause.
func (v *Value[T]) Follow(ctx context.Context, report func(error)) func(context.Context) (T, error) {
	c := newCurrent[T](report)
	go c.run(ctx, v.follow, func(changed pairs) (Changes[T], map[string]error) {
		value, err := v.valueOf(changed[v.key])
		if err != nil {
			return Changes[T]{}, map[string]error{v.key: err}
		}
		return Changes[T]{Put: map[string]T{v.key: value}}, nil
	})
	return func(ctx context.Context) (T, error) {
		values, err := c.read(ctx)
		return values[v.key], err
	}
}

// Follow is like [Value.Follow] for each key. If the last valid values of some keys are not known, the
// function returns the other keys, and an error that wraps a [*DecodeError] for each.
// The first change after a call of the function copies the map.
func (m *Map[T]) Follow(ctx context.Context, report func(error)) func(context.Context) (map[string]T, error) {
	c := newCurrent[T](report)
	go c.run(ctx, m.follow, m.changes)
	return c.read
}

// current is the state of one Follow. One goroutine writes it.
type current[T any] struct {
	report func(error)
	ready  chan struct{} // closed after the first state, or the end

	mu      sync.Mutex // guards the fields below; not held during calls of the user's functions
	values  map[string]T
	shared  bool             // a reader has values, so a change needs a copy
	unknown map[string]error // the invalid keys whose last valid value was not seen
	// err joins the errors in unknown, or is the reason why Follow has ended.
	err error
}

func newCurrent[T any](report func(error)) *current[T] {
	if report == nil {
		report = func(error) {}
	}
	return &current[T]{
		report:  report,
		ready:   make(chan struct{}),
		values:  map[string]T{},
		unknown: map[string]error{},
	}
}

func (c *current[T]) run(
	ctx context.Context, follow func(context.Context, visitor) error, decode func(pairs) (Changes[T], map[string]error),
) {
	setReady := sync.OnceFunc(func() { close(c.ready) })
	defer setReady()
	err := follow(ctx, func(changed pairs, skipped bool) bool {
		changes, invalid := decode(changed)
		c.apply(changes, invalid, skipped)
		setReady()
		for _, err := range inOrder(invalid) {
			c.report(err)
		}
		return true
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.values = nil
	c.err = err
}

func (c *current[T]) apply(changes Changes[T], invalid map[string]error, skipped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shared {
		c.values = maps.Clone(c.values)
		c.shared = false
	}
	for _, key := range slices.AppendSeq(changes.Deleted, maps.Keys(changes.Put)) {
		delete(c.values, key)
		delete(c.unknown, key)
	}
	maps.Copy(c.values, changes.Put)
	for key, err := range invalid {
		if skipped || c.unknown[key] != nil {
			delete(c.values, key)
			c.unknown[key] = err
		}
	}
	c.err = errors.Join(inOrder(c.unknown)...)
}

func (c *current[T]) read(ctx context.Context) (map[string]T, error) {
	select {
	case <-c.ready:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shared = true
	return c.values, c.err
}

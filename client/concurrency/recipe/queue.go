package recipe

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
)

// Queue passes values from producers to consumers, in the order in which they were enqueued. Each
// value goes to one consumer.
//
// A new value wakes one waiting consumer of each client. For many idle processes, use a [JobQueue].
type Queue struct {
	c      *client.Client
	prefix string
}

// NewQueue returns the queue with a name.
func NewQueue(c *client.Client, name string) *Queue { return &Queue{c, name + "/"} }

// Enqueue appends a value. After client.ErrUnknownOutcome, the value may or may not be in the
// queue.
func (q *Queue) Enqueue(ctx context.Context, value string) error {
	for {
		added, err := add(ctx, q.c, fmt.Sprintf("%s%016x", q.prefix, rand.Uint64()), value)
		if added || err != nil {
			return err
		}
	}
}

// Dequeue removes and returns the oldest value. If the queue is empty, it waits.
func (q *Queue) Dequeue(ctx context.Context) (string, error) {
	return take(ctx, q.c, q.prefix, client.SortByCreateRevision)
}

// maxStep is the largest difference between the sequence numbers of two successive values. The steps are random, so
// that concurrent producers rarely choose the same key.
const maxStep = 1024

// PriorityQueue passes values with smaller priority numbers first. Values with the same number are
// passed in the order in which they were enqueued.
type PriorityQueue struct {
	c      *client.Client
	prefix string
}

// NewPriorityQueue returns the priority queue with a name.
func NewPriorityQueue(c *client.Client, name string) *PriorityQueue {
	return &PriorityQueue{c, name + "/"}
}

// Enqueue adds a value with a priority number. After client.ErrUnknownOutcome, the value may or may
// not be in the queue.
func (q *PriorityQueue) Enqueue(ctx context.Context, value string, priority uint16) error {
	class := fmt.Sprintf("%s%05d/", q.prefix, priority)
	for n := 0; ; n++ {
		r, err := q.c.Get(ctx, class, client.WithPrefix(), client.WithKeysOnly(), client.WithLimit(1),
			client.WithSort(client.SortByKey, client.SortDescend))
		if err != nil {
			return causeOr(ctx, err)
		}
		sequence := uint64(0)
		if len(r.Kvs) > 0 {
			last := string(r.Kvs[0].Key[len(class):])
			if sequence, err = strconv.ParseUint(last, 10, 63); err != nil {
				return fmt.Errorf("recipe: key %q does not belong to a priority queue", r.Kvs[0].Key)
			}
		}
		sequence += 1 + rand.Uint64N(maxStep)
		added, err := add(ctx, q.c, fmt.Sprintf("%s%016d", class, sequence), value)
		if added || err != nil {
			return err
		}
		if err := retries.Wait(ctx, n); err != nil {
			return err
		}
	}
}

// Dequeue removes and returns the value with the smallest priority number. If the queue is empty,
// it waits.
func (q *PriorityQueue) Dequeue(ctx context.Context) (string, error) {
	return take(ctx, q.c, q.prefix, client.SortByKey)
}

// add creates a key, and reports false if the key exists.
func add(ctx context.Context, c *client.Client, key, value string) (bool, error) {
	r, err := c.Txn(ctx).If(client.KeyMissing(key)).Then(client.OpPut(key, value)).Commit()
	if err != nil {
		return false, causeOr(ctx, err)
	}
	return r.Succeeded, nil
}

// take deletes the first key below a prefix and returns its value. If there is no key, it waits.
func take(ctx context.Context, c *client.Client, prefix string, by client.SortTarget) (string, error) {
	return inTurn(ctx, consumed{c, prefix}, func() (string, error) { return compete(ctx, c, prefix, by) })
}

// compete is take for one of several clients. The more values a client has missed, the longer it hesitates, up to the
// limit of retries. So one value causes few writes.
func compete(ctx context.Context, c *client.Client, prefix string, by client.SortTarget) (string, error) {
	for n := 0; ; n++ {
		first, rev, err := peek(ctx, c, prefix, by)
		if err != nil {
			return "", causeOr(ctx, err)
		}
		if first == nil {
			if err := waitChange(ctx, c, prefix, rev, client.WithPrefix(), client.WithoutDeletes()); err != nil {
				return "", err
			}
			if n == 0 {
				continue
			}
			if err := retries.Wait(ctx, n); err != nil {
				return "", err
			}
			continue
		}
		key := string(first.Key)
		r, err := c.Txn(ctx).If(client.ModRevision(key).Equal(first.ModRevision)).Then(client.OpDelete(key)).Commit()
		if errors.Is(err, client.ErrUnknownOutcome) {
			return string(first.Value), err
		}
		if err != nil {
			return "", causeOr(ctx, err)
		}
		if r.Succeeded {
			return string(first.Value), nil
		}
		if err := retries.Wait(ctx, n); err != nil { // another consumer was faster
			return "", err
		}
	}
}

// peek returns the first key below a prefix, or nil, and the revision of the read.
func peek(ctx context.Context, c *client.Client, prefix string, by client.SortTarget) (*kvpb.KeyValue, int64, error) {
	r, err := c.Get(ctx, prefix, client.WithPrefix(), client.WithLimit(1), client.WithSort(by, client.SortAscend))
	if err != nil {
		return nil, 0, err
	}
	if len(r.Kvs) == 0 {
		return nil, r.Header.Revision, nil
	}
	return r.Kvs[0], r.Header.Revision, nil
}

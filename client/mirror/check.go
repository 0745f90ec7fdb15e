package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/keyspace"
)

// ErrDestinationChanged ends a Run if the destination has another namespace than at the first Run of the Mirror.
var ErrDestinationChanged = errors.New("the destination has changed")

// checkSource returns an error if the source is no longer the one that the mirror follows. A client reconnects without
// notice, so the mirror calls it between reading data and writing them.
func (r *run) checkSource(ctx context.Context) error {
	rev := r.m.rev.Load()
	var now observation
	err := untilAnswered(ctx, func() (err error) {
		now, err = r.observe(ctx, r.m.landmark, rev)
		return err
	})
	if err != nil {
		return err
	}
	seen := r.head
	r.head = now.head
	change := cmp.Or(r.source.changeTo(now.identity), namespaceChange(r.source.view(), now.view()))
	if change != "" {
		return r.errReplaced(change)
	}
	return r.checkHistory(now, seen)
}

// checkDestination returns an error if the destination has another namespace than at the first call. It warns
// once of each new cluster at the destination.
func (m *Mirror) checkDestination(ctx context.Context) error {
	var now keyspace.View
	err := untilAnswered(ctx, func() (err error) {
		now, err = keyspace.Announced(ctx, m.to)
		return err
	})
	if err != nil {
		return fmt.Errorf("identify the destination: %w", err)
	}
	if m.destination == nil || now.Known && !m.destination.Known {
		m.destination = &now
	}
	if change := namespaceChange(*m.destination, now); change != "" {
		return fmt.Errorf("%w: %s. Check --namespace of its proxy before you start "+
			"a new mirror, which would write and delete in the new namespace", ErrDestinationChanged, change)
	}
	if now.Known && now.Origin != m.destination.Origin {
		m.destination.Origin = now.Origin
		m.warn("the destination was restored or replaced, so the copy may lack changes that this mirror has already " +
			"copied. The mirror does not copy them again. To complete the copy, stop this mirror, and start a new one")
	}
	return nil
}

// namespaceChange describes how a namespace has changed, or returns "". If only one view is known, a proxy was
// upgraded or downgraded, and the views cannot be compared.
func namespaceChange(before, now keyspace.View) string {
	if before.Known != now.Known || before.Namespace == now.Namespace {
		return ""
	}
	return fmt.Sprintf("its namespace is %q, but was %q", now.Namespace, before.Namespace)
}

// untilAnswered repeats a read while its cluster is unavailable or overloaded.
func untilAnswered(ctx context.Context, read func() error) error {
	for failures := 0; ; failures++ {
		err := read()
		code := status.Code(grpcerr.ToStatus(err))
		passing := code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.ResourceExhausted
		if !passing || errors.Is(err, client.ErrClosed) {
			return err
		}
		if err := retries.Wait(ctx, failures); err != nil {
			return err
		}
	}
}

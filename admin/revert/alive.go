package revert

// This file finds out which leases of the old state still exist.

import (
	"context"
	"errors"
	"slices"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/fanout"
)

// A backlog is full with backlogKeys differences, or when their pairs have backlogBytes.
const (
	backlogKeys  = 4 * fanout.Width
	backlogBytes = 1 << 20
)

// backlog collects differences, so that their leases can be checked together.
type backlog struct {
	found []Difference
	bytes int
}

func (b *backlog) add(d Difference) {
	b.found = append(b.found, d)
	b.bytes += d.Old.SizeVT() + d.Now.SizeVT()
}

func (b *backlog) full() bool { return len(b.found) >= backlogKeys || b.bytes >= backlogBytes }

// take returns the differences, and empties the backlog.
func (b *backlog) take() []Difference {
	found := b.found
	*b = backlog{}
	return found
}

// checkLeases asks whether the leases exist, unless the plan knows that. It overwrites the elements of ids.
func (p *Plan) checkLeases(ctx context.Context, ids []int64) error {
	ids = slices.DeleteFunc(ids, func(id int64) bool {
		_, known := p.leases[id]
		return known || id == 0
	})
	slices.Sort(ids)
	return fanout.Each(ctx, slices.Compact(ids), p.leaseExists, func(id int64, exists bool) error {
		p.leases[id] = exists
		return p.reserve(nil)
	})
}

// leaseExists asks the cluster whether a lease exists.
func (p *Plan) leaseExists(ctx context.Context, id int64) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, p.keys.Timeout)
	defer cancel()
	resp, err := p.keys.Client.TimeToLive(ctx, client.LeaseID(id))
	if errors.Is(err, errs.ErrLeaseNotFound) {
		return false, nil
	}
	return err == nil && resp.TTL >= 0, err
}

// alive reports whether a key can be attached to a lease that was checked, where 0 is none.
func (p *Plan) alive(lease int64) bool { return lease == 0 || p.leases[lease] }

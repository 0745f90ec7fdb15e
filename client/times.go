package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/protocol/errtext"
)

// RevisionAt returns the revision that was current at t, by the clock of the leader. It has no change from after t,
// and all changes up to a second before t. Read the keys of that time with [WithRev], and watch all later changes
// from the next revision on.
//
// The error wraps errs.ErrTimeTooEarly, errs.ErrTimeAmbiguous or errs.ErrTimesUnsupported if there is no such revision.
func (c *Client) RevisionAt(ctx context.Context, t time.Time) (int64, error) {
	if _, offset := t.Zone(); offset%60 != 0 { // RFC 3339 would drop the seconds
		t = t.UTC()
	}
	req, resp := &coorddpb.RevisionAtRequest{Time: t.Format(time.RFC3339Nano)}, new(coorddpb.RevisionAtResponse)
	if err := c.invoke(ctx, call{method: services.History_RevisionAt_FullMethodName, idempotent: true}, req, resp); err != nil {
		return 0, timeError(err)
	}
	return resp.Revision, nil
}

// ChangeTime is the time of a revision, by the clock of the leader that has written it.
type ChangeTime struct {
	// Time is up to a second before the write. It is zero if nothing is known.
	Time time.Time
	// Before is set if the revision has no time of its own, and is older than Time. Times begin with format level 4 and
	// after a restore, and a compaction removes old ones.
	Before bool
}

// timesPerCall is the number of revisions for which Times makes one call.
const timesPerCall = 10_000

// Times returns a time for each revision, such as the ModRevision of a key or an event. It returns errs.ErrFutureRev
// for a revision that does not exist yet, and errs.ErrTimesUnsupported for etcd and below format level 4.
func (c *Client) Times(ctx context.Context, revisions ...int64) ([]ChangeTime, error) {
	times := make([]ChangeTime, 0, len(revisions))
	for some := range slices.Chunk(revisions, timesPerCall) {
		req, resp := &coorddpb.TimesRequest{Revisions: some}, new(coorddpb.TimesResponse)
		if err := c.invoke(ctx, call{method: services.History_Times_FullMethodName, idempotent: true}, req, resp); err != nil {
			return nil, timeError(err)
		}
		if len(resp.Times) != len(some) {
			return nil, fmt.Errorf("client: the server has sent %d times for %d revisions", len(resp.Times), len(some))
		}
		for _, t := range resp.Times {
			var known ChangeTime
			if t.UnixMs != 0 {
				known = ChangeTime{time.UnixMilli(t.UnixMs), t.Before}
			}
			times = append(times, known)
		}
	}
	return times, nil
}

// timeError returns the error of a call of the service History.
func timeError(err error) error {
	s := status.Convert(err)
	if s.Code() == codes.Unimplemented {
		return errs.ErrTimesUnsupported
	}
	if known, details := errtext.Classify(s.Message()); known == errs.ErrTimeTooEarly || known == errs.ErrTimeAmbiguous {
		return fmt.Errorf("%w%s", known, details)
	}
	return err
}

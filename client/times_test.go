package client_test

import (
	"errors"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// The client divides what is too much for one call.
func TestTimesOfManyRevisions(t *testing.T) {
	c := testnode.Start(t).Client()
	testnode.AwaitLeaseLevel(t, c)
	put, err := c.Put(t.Context(), "k", "v")
	must.OK(t, err)
	revisions := slices.Repeat([]int64{put.Header.Revision}, 10_001)
	times, err := c.Times(t.Context(), revisions...)
	if err != nil || len(times) != len(revisions) || times[10_000].Time.IsZero() || times[10_000].Before {
		t.Fatalf("%d times, %v", len(times), err)
	}
	_, err = services.NewHistoryClient(c.Conn()).Times(t.Context(), &coorddpb.TimesRequest{Revisions: revisions})
	if status.Code(err) != codes.InvalidArgument {
		t.Errorf("in one call: %v", err)
	}
	if _, err := c.Times(t.Context(), put.Header.Revision+1); !errors.Is(err, errs.ErrFutureRev) {
		t.Errorf("a future revision: %v", err)
	}
}

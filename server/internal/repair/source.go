package repair

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/server/internal/replica"
)

// Source sends the data file of the leader to members whose data are wrong: to one voter and one learner at a time,
// so that no voter waits for a far replica.
type Source struct {
	Data     *replica.State
	IsLeader func() bool
	Agreed   func() uint64 // see integrity.Checker
	Proven   func() uint64 // likewise
	// Snapshot opens the data file for the peer layer, with everything that is applied now.
	Snapshot func(ctx context.Context) (*peer.Snapshot, error)

	toVoter, toLearner atomic.Bool // set during a transfer
}

// Open opens the data file for another member.
func (s *Source) Open(ctx context.Context, r *peerpb.DataRequest) (*peer.Snapshot, error) {
	switch agreed := s.Agreed(); {
	case !s.IsLeader():
		return nil, grpcerr.ToStatus(errs.ErrNotLeader)
	case s.Data.Trusted() != nil:
		return nil, grpcerr.ToStatus(errs.ErrDiverged)
	case agreed < r.GetAgreed():
		return nil, status.Errorf(codes.Unavailable, "server: the leader waits for a majority that agrees with its data after entry %d", r.GetAgreed())
	case s.Proven() < r.GetAgreed():
		return nil, status.Errorf(codes.Unavailable, "server: the leader compares all of its rows with a majority after entry %d", r.GetAgreed())
	}
	sending := &s.toVoter
	if r.GetLearner() {
		sending = &s.toLearner
	}
	if !sending.CompareAndSwap(false, true) {
		return nil, status.Error(codes.Unavailable, "server: the leader sends its data to another member")
	}
	file, err := s.openAt(ctx, r.GetApplied())
	if err != nil {
		sending.Store(false)
		return nil, err
	}
	end := file.Close
	file.Close = func() error {
		defer sending.Store(false)
		return end()
	}
	return file, nil
}

// openAt opens the data file when it includes the entry at index.
func (s *Source) openAt(ctx context.Context, index uint64) (*peer.Snapshot, error) {
	select {
	case <-s.Data.Applied().Wait(index):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return s.Snapshot(ctx)
}

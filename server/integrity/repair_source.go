package integrity

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/server/applyloop"
)

// catchUpTime is how long a RepairSource waits for the entries that the asking member has applied.
const catchUpTime = 5 * time.Second

// RepairSource sends the data file of this member to members whose data are wrong: to one voter and one learner at a
// time, so that no voter waits for a far replica.
type RepairSource struct {
	Data     *applyloop.State
	IsLeader func() bool
	Agreed   func() uint64 // see integrity.Checker
	// Proven is the method of integrity.Checker with that name.
	Proven func() uint64
	// Snapshot opens the data file for the peer layer, with everything that is applied now.
	Snapshot func(ctx context.Context) (*peer.Snapshot, error)

	toVoter, toLearner atomic.Bool // set during a transfer
}

// Open opens the data file for another member.
func (s *RepairSource) Open(ctx context.Context, r *peerpb.DataRequest) (*peer.Snapshot, error) {
	switch agreed := s.Agreed(); {
	case s.Data.Trusted() != nil || s.Data.Damage() != nil:
		return nil, status.Error(codes.Unavailable, "server: its data are wrong, too")
	case r.GetDamaged() && !s.Data.File().Summed() && !s.Data.Alarms().Active(rpcpb.AlarmType_CORRUPT):
		// The checksum of this file proves it, and nothing says that the members have computed different data.
	case !s.IsLeader():
		return nil, grpcerr.ToStatus(errs.ErrNotLeader)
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
		return nil, status.Error(codes.Unavailable, "server: it sends its data to another member")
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
func (s *RepairSource) openAt(ctx context.Context, index uint64) (*peer.Snapshot, error) {
	select {
	case <-s.Data.Applied().Wait(index):
	case <-time.After(catchUpTime):
		return nil, status.Error(codes.Unavailable, "server: its data are too old")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return s.Snapshot(ctx)
}

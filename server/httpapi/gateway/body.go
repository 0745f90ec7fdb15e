package gateway

import (
	"context"
	"errors"
	"io"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/pkg/budget"
	"github.com/coordd/coordd/pkg/transport"
)

// maxBodies is the maximum size of the bodies that are in memory at the same time, in bytes. One client
// gets at most half of it.
const maxBodies = 256 << 20

// newBodies returns the memory for bodies of at most limit bytes, in a member that may use memory bytes, or any amount
// if that is 0.
func newBodies(limit, memory int64) *budget.Budget {
	all := int64(maxBodies)
	if memory > 0 {
		all = min(all, max(memory/8, 2*limit))
	}
	return budget.New(budget.Config{
		Call:   limit,
		All:    all,
		Builds: math.MaxInt,
		Client: func(ctx context.Context) budget.Client {
			if p, ok := peer.FromContext(ctx); ok {
				return budget.Client{Key: transport.Origin(p.Addr)}
			}
			return budget.Client{}
		},
	})
}

// errBusy is the error of a request for which there is no memory.
var errBusy = status.Error(codes.ResourceExhausted, "coordd: this member reads too many large HTTP requests at the same time: try again later")

// boundedBody takes memory for everything that it reads. Otherwise a client could fill the memory with
// requests that it never completes.
type boundedBody struct {
	io.Reader
	share *budget.Share
}

// Read implements io.Reader.
func (b boundedBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	switch full := b.share.Take(n); {
	case errors.Is(full, budget.ErrTooLarge):
		return n, grpcerr.ToStatus(errs.ErrRequestTooLarge)
	case full != nil:
		return n, errBusy
	}
	return n, err
}

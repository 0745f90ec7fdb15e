package gateway

import (
	"context"
	"errors"
	"io"
	"math"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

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

// errTooLarge is the error of a request that exceeds a limit of the gateway. The member has the same one for its own.
var errTooLarge = grpcerr.ToStatus(errs.ErrRequestTooLarge)

// maxBytes returns the maximum size of a request as JSON. Base64 takes more bytes than the request itself.
func (g *Gateway) maxBytes() int64 { return 2 * int64(g.cfg.MaxRequestBytes) }

// checkSize refuses a request that the connection would refuse with a status that asks the client to try again.
func (g *Gateway) checkSize(request proto.Message) error {
	if proto.Size(request) > g.cfg.MaxRequestBytes {
		return errTooLarge
	}
	return nil
}

// readBody returns the body of a request, which may have limit bytes. After an error, the caller must write the
// response, and call discardRest.
func readBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(boundedBody{r.Body, budget.FromContext(r.Context())}, limit+1))
	switch _, known := status.FromError(err); {
	case int64(len(body)) > limit, errors.Is(err, errTooLarge):
		w.Header().Set("Connection", "close")                // the client may stop sending
		_ = http.NewResponseController(w).EnableFullDuplex() // fails only for writers that do not need it
		return nil, errTooLarge
	case !known:
		return nil, badRequest("the body of the request has not arrived completely: %v", err)
	}
	return body, err
}

// discardRest reads the rest of a body after its request was refused with err. Many clients read the response only when
// they have sent everything. If the connection broke before that, they could not know that nothing was written. The
// server limits the time for a body.
func discardRest(w http.ResponseWriter, r *http.Request, err error) {
	if errors.Is(err, errTooLarge) {
		_ = http.NewResponseController(w).Flush() // fails only if the client has disconnected
		_, _ = io.Copy(io.Discard, r.Body)        // likewise, or if the time is over
	}
}

// boundedBody takes memory for everything that it reads. Otherwise a client could fill the memory with
// requests that it never completes.
type boundedBody struct {
	io.Reader
	share *budget.Share
}

// Read implements io.Reader. It returns no bytes with its own errors, because json.Decoder ignores an error that comes
// with bytes.
func (b boundedBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	switch full := b.share.Take(n); {
	case errors.Is(full, budget.ErrTooLarge):
		return 0, errTooLarge
	case full != nil:
		return 0, errBusy
	}
	return n, err
}

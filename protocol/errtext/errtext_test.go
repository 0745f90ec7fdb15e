package errtext

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
)

func TestTextsOfConnections(t *testing.T) {
	waits := status.New(codes.Unavailable, "peer: this member still takes over etcd's data directory")
	if BrokeAfterDial(waits) || !BrokeAfterDial(status.New(codes.Unavailable, "connection reset by peer: EOF")) {
		t.Error("BrokeAfterDial")
	}
	if !LacksTLS("This address requires TLS: use https instead of http.\n") || LacksTLS("400 Bad Request") {
		t.Error("LacksTLS")
	}
}

func TestTooLarge(t *testing.T) {
	byGRPC := status.Error(codes.ResourceExhausted, "grpc: received message larger than max (9 vs. 8)")
	for _, err := range []error{errs.ErrRequestTooLarge, byGRPC} {
		if !TooLarge(err) || !TooLarge(fmt.Errorf("write: %w", err)) {
			t.Errorf("%v is not recognized", err)
		}
	}
	for _, err := range []error{nil, errs.ErrNoSpace, errs.ErrTooManyRequests, status.Error(codes.ResourceExhausted, "too many calls")} {
		if TooLarge(err) {
			t.Errorf("%v counts as too large", err)
		}
	}
}

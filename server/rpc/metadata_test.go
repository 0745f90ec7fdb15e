package rpc

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/protocol"
)

// The metadata of a call stays in memory while the call is open, and needs no credentials.
func TestLargeMetadata(t *testing.T) {
	s := serve(t, nil)
	for size, want := range map[int]codes.Code{8 << 10: codes.OK, 16 << 10: codes.Internal, 1 << 20: codes.Internal} {
		_, err := services.NewAuthClient(s.conn).AuthStatus(with(t, "token", strings.Repeat("x", size)), &rpcpb.AuthStatusRequest{})
		if status.Code(err) != want {
			t.Errorf("%d bytes of metadata: %v", size, err)
		}
	}
}

// A client version is the label of a metric, which exists until the member stops.
func TestLongClientVersion(t *testing.T) {
	s := serve(t, nil)
	long := strings.Repeat("1", 100)
	if _, err := services.NewKVClient(s.conn).Range(with(t, protocol.APIVersion, long), allKeys()); err != nil {
		t.Fatal(err)
	}
	if known := s.metrics.unary.known.Load(); known != nil && (*known)[long] != nil {
		t.Error("the member remembers a long version")
	}
}

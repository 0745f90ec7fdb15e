package errtext

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/internal/base/advice"
)

// The texts are those that release 0.8.0 sends.
func TestReleasedTexts(t *testing.T) {
	for kind, text := range map[advice.Kind]string{
		advice.NoUsers:           "coordd: this member has not received the users of its cluster yet: ask another member",
		advice.NotInNamespace:    "namespace: /a/B is not supported in a namespace; use a client without one",
		advice.ReadsArchive:      "rpc error: code = Unavailable desc = it has no data yet, and reads its archive",
		advice.WaitsWithDamage:   "it has data, which are damaged",
		advice.ArchiveNeedsLevel: "the archive waits for format level 4, and the cluster has level 3",
		advice.NeedsTLS:          "peer: the other member requires TLS: start this one with the --secret-file of the cluster",
		advice.SecretsDiffer:     "the secrets differ: the other end has 1a, and this one has 2b",
		advice.OtherCluster:      "peer: member 1 of cluster a called member 2 of cluster b: check that",
	} {
		if !Shows(text, kind) || Shows("connection refused", kind) {
			t.Errorf("the text of kind %s is not told from others", kind)
		}
	}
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

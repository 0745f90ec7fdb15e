package errcode

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/base/advice"
)

func TestCodeDecidesAndTextIsFallback(t *testing.T) {
	const released = "it has data, which are damaged"
	reworded := advice.Errorf(advice.WaitsWithDamage, "other words")
	sent := status.ErrorProto(Status(codes.Unavailable, reworded).Proto())
	for name, c := range map[string]struct {
		err  error
		want bool
	}{
		"no error":         {nil, false},
		"in one process":   {reworded, true},
		"over gRPC":        {sent, true},
		"wrapped":          {fmt.Errorf("ask: %w", sent), true},
		"in a header":      {Received(Of(sent), "other words"), true},
		"an older release": {status.Error(codes.Unavailable, released), true},
		"no header":        {Received("", released), true},
		"only quoted":      {Status(codes.Unavailable, advice.Errorf(advice.ReadsArchive, released)).Err(), false},
		"a later kind":     {Received("of-a-later-release", released), false},
		"another error":    {errors.New("other words"), false},
	} {
		if got := Is(c.err, advice.WaitsWithDamage); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestStatusKeepsCodeAndText(t *testing.T) {
	s := Status(codes.Unimplemented, advice.Errorf(advice.NotInNamespace, "refused"))
	if s.Code() != codes.Unimplemented || s.Message() != "refused; use a client without one" {
		t.Errorf("got %v", s)
	}
}

func TestUndecided(t *testing.T) {
	const released = "two states; choose: a, or b; `coordd backup choose URL --position POSITION` records which"
	if u := Undecided(&coorddpb.ArchiveVerdict{Problem: released}); u.GetCause() != "two states" ||
		u.GetDescription() != "two states; choose: a, or b" {
		t.Errorf("release 0.8: got %v", u)
	}
	sent := &coorddpb.UndecidedTimelines{Cause: "a;b"}
	if u := Undecided(&coorddpb.ArchiveVerdict{Problem: released, Undecided: sent}); u != sent {
		t.Errorf("got %v", u)
	}
	if Undecided(nil) != nil || Undecided(&coorddpb.ArchiveVerdict{Problem: "the disk is full; make room"}) != nil {
		t.Error("another problem counts as undecided")
	}
}

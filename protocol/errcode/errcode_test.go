package errcode

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/pkg/advice"
)

func TestOnlyTheCodeDecides(t *testing.T) {
	const text = "it has data, which are damaged"
	reworded := advice.Errorf(advice.WaitsWithDamage, "other words")
	sent := status.ErrorProto(Status(codes.Unavailable, reworded).Proto())
	for name, c := range map[string]struct {
		err  error
		want bool
	}{
		"no error":       {nil, false},
		"in one process": {reworded, true},
		"over gRPC":      {sent, true},
		"wrapped":        {fmt.Errorf("ask: %w", sent), true},
		"in a header":    {Received(Of(sent), "other words"), true},
		"no code":        {status.Error(codes.Unavailable, text), false},
		"no header":      {Received("", text), false},
		"only quoted":    {Status(codes.Unavailable, advice.Errorf(advice.ReadsArchive, text)).Err(), false},
		"a later kind":   {Received("of-a-later-release", text), false},
		"another error":  {errors.New("other words"), false},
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

package cli

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/client"
)

func TestWriteOfCallWithJoinedErrors(t *testing.T) {
	for _, cause := range []error{
		status.Error(codes.DataLoss, "first\nsecond"),
		errors.Join(errors.New("first"), errors.New("second")),
	} {
		var out strings.Builder
		WriteError(&out, "Error: ", &client.CallError{Err: cause, Endpoint: "m1:2379"}, "")
		if want := "Error: first; second\n  at endpoint m1:2379\n"; out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	}
}

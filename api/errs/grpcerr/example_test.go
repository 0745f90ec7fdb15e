package grpcerr_test

import (
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
)

// A generated gRPC client returns status errors. FromStatus lets errors.Is recognize them.
func ExampleFromStatus() {
	err := grpcerr.ToStatus(errs.ErrCompacted) // as a server sends it
	fmt.Println(errors.Is(grpcerr.FromStatus(err), errs.ErrCompacted))
	// Output: true
}

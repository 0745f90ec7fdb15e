package locklist

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
)

// answer returns a source with one result for all requests.
func answer(resp *coorddpb.ListLocksResponse, err error) Source {
	return func(context.Context, *coorddpb.ListLocksRequest) (*coorddpb.ListLocksResponse, error) {
		return resp, err
	}
}

// Find continues after a member has returned fewer names than the limit.
func TestFindInPages(t *testing.T) {
	all := []string{"/", "a/", "a/b/", "c/", "d/"}
	list := func(_ context.Context, r *coorddpb.ListLocksRequest) (*coorddpb.ListLocksResponse, error) {
		i, _ := slices.BinarySearch(all, string(r.From))
		return &coorddpb.ListLocksResponse{Found: &coorddpb.FoundLocks{Suffixes: [][]byte{[]byte(all[i])}, More: int64(len(all) - i - 1)}}, nil
	}
	for _, test := range []struct {
		from  []byte
		limit int64
		want  string
	}{
		{nil, 0, "[p pa pa/b pc pd] 0"},
		{nil, 2, "[p pa] 3"},
		{After([]byte("pa")), 2, "[pa/b pc] 1"},
		{[]byte("q"), 0, "[] 0"},
	} {
		names, more, err := Find(t.Context(), list, []byte("p"), test.from, test.limit)
		if got := fmt.Sprintf("%s %d", names, more); got != test.want || err != nil {
			t.Errorf("from %q, limit %d: got %s, %v", test.from, test.limit, got, err)
		}
	}
}

func TestOtherServers(t *testing.T) {
	list := answer(nil, status.Error(codes.Unimplemented, "unknown service"))
	if _, _, err := Find(t.Context(), list, nil, nil, 0); !errors.Is(err, ErrUnsupported) {
		t.Errorf("got %v", err)
	}
}

func TestReadErrors(t *testing.T) {
	for failure, ofOneLock := range map[error]bool{
		errs.ErrPermissionDenied: true, errs.ErrResponseTooLarge: true, status.Error(codes.PermissionDenied, ""): true, errs.ErrNoLeader: false,
	} {
		locks, err := Read(t.Context(), answer(nil, failure), [][]byte{nil}, Options{})
		if err == nil {
			if !ofOneLock || !errors.Is(locks[0].Err, failure) {
				t.Errorf("%v: got %v", failure, locks)
			}
		} else if ofOneLock {
			t.Errorf("%v: the whole list has failed", failure)
		}
	}
}

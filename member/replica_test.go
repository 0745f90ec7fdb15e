package member

import (
	"errors"
	"fmt"
	"testing"

	"github.com/coordd/coordd/api/errs"
)

func TestReplicasAreBounded(t *testing.T) {
	s := &state{members: []*Member{{ID: 1}}}
	for id := ID(2); ; id++ {
		next, _, err := s.next(NewAdd(Request{}, Member{ID: id, PeerURLs: []string{fmt.Sprint("http://r:", uint64(id))}, IsLearner: true, IsReplica: true}, 1))
		if err != nil {
			if !errors.Is(err, errs.ErrTooManyReplicas) || len(s.members) != 1+maxReplicas {
				t.Errorf("%v with %d members", err, len(s.members))
			}
			return
		}
		s = next
	}
}

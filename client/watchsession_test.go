package client

import (
	"testing"

	"github.com/coordd/coordd/api/rpcpb"
)

// After a reconnect, all watches of a stream wait for their responses. Moving the rest of the queue for each response
// would take quadratic time.
func TestCreatedResponseMovesNoOtherCreate(t *testing.T) {
	s := newWatchSession(newWatchMux(nil, false), nil)
	s.creating = []creation{{id: 1}, {id: 2}, {id: 3}}
	second := &s.creating[1]
	s.handleCreated(&rpcpb.WatchResponse{WatchId: 1, Created: true})
	if len(s.creating) != 2 || &s.creating[0] != second || second.id != 2 {
		t.Errorf("the creates %v were moved", s.creating)
	}
}

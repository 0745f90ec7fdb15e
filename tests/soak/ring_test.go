//go:build linux

package soak

import (
	"context"
	"fmt"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/tests/hosts"
)

const (
	ringBytes     = 4 << 20 // the bound of a member's ring of recent events
	eventBytes    = 140     // less than what an event of writeEvents takes in the ring, on average
	eventsPerCall = 128     // the most operations of a transaction
)

// ringKeeper keeps the survivor's ring of recent events full. A member empties its ring whenever it has no watcher,
// and the load needs many minutes to fill it again. The heap would swing by megabytes.
type ringKeeper struct {
	*filler
	ended   chan struct{} // closed when the watch has ended; nil before the first one
	missing int           // the number of events that the ring may lack
}

// keepFull opens a watch unless one is open, and writes the events that the ring may have lost before it.
func (k *ringKeeper) keepFull() error {
	if !k.watching() {
		if err := k.watch(); err != nil {
			return err
		}
		k.d.Logf("filling the ring of %s", k.survivor.Name)
		k.missing = ringBytes / eventBytes
	}
	for ; k.missing > 0; k.missing -= eventsPerCall {
		if err := k.writeEvents(); err != nil {
			return err
		}
	}
	return nil
}

func (k *ringKeeper) watching() bool {
	select {
	case <-k.ended:
		return false
	default:
		return k.ended != nil
	}
}

// watch opens a watch that gets no events. It needs no leader and sends no pings, so it outlasts most faults.
func (k *ringKeeper) watch() error {
	stream, err := services.NewWatchClient(k.conn).Watch(k.t.Context())
	if err != nil {
		return err
	}
	create := &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("missing")}}
	if err := stream.Send(&rpcpb.WatchRequest{RequestUnion: create}); err != nil {
		return err
	}
	response, err := stream.Recv()
	if err != nil {
		return err
	}
	if response.GetCanceled() {
		return fmt.Errorf("%s refuses the watch: %s", k.survivor.Name, response.GetCancelReason())
	}
	ended := make(chan struct{})
	k.ended = ended
	go func() {
		defer close(ended)
		_, _ = stream.Recv() // any response or error ends this watch
	}()
	return nil
}

// writeEvents writes small values of many sizes, as the load does. The allocator rounds both up by about as much, so
// the heap stays level while the events of the load replace these.
func (k *ringKeeper) writeEvents() error {
	ctx, cancel := context.WithTimeout(k.t.Context(), hosts.ResumeLimit)
	defer cancel()
	var txn rpcpb.TxnRequest
	for i := range eventsPerCall {
		put := &rpcpb.PutRequest{Key: fmt.Append(nil, "filler/", i), Value: make([]byte, i/2)}
		txn.Success = append(txn.Success, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: put}})
	}
	return errorOf(services.NewKVClient(k.conn).Txn(ctx, &txn))
}

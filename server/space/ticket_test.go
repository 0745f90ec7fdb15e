package space

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

// idleMember has applied everything that was proposed. The disk with its WAL limits the credit to 1 MiB.
type idleMember struct {
	Member
	free    atomic.Int64
	reading func() // if set, is called once, after WALFree has read its result
}

func newIdleReserve(t *testing.T) (*Reserve, *idleMember) {
	m := &idleMember{}
	m.free.Store(amplification * mb)
	return NewReserve(newTill(t).State, m, time.Minute), m
}

func (*idleMember) AwaitProposed(context.Context) error { return nil }
func (*idleMember) Flush(context.Context) error         { return nil }
func (*idleMember) ReleaseWAL(int64) error              { return nil }
func (*idleMember) FreeHeld(int64) error                { return nil }
func (*idleMember) WALApart() bool                      { return true }

func (m *idleMember) WALFree() (int64, error) {
	free := m.free.Load()
	if f := m.reading; f != nil {
		m.reading = nil
		f()
	}
	return free, nil
}

// On a busy machine, many requests can be between their admission and their proposal. No measurement shows them.
func TestDelayedRequestKeepsItsCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := newIdleReserve(t)
		put := func() (Ticket, error) { return r.admit(t.Context(), charge{cost: mb}, &rpcpb.PutRequest{}) }
		for range 3 {
			delayed, err := put()
			must.OK(t, err)
			if _, err := put(); !errors.Is(err, errs.ErrTimeout) {
				t.Fatalf("a request got the credit of one that has not ended: %v", err)
			}
			time.AfterFunc(time.Second, delayed.End)
			next, err := put()
			must.OK(t, err)
			next.End()
		}
	})
}

func TestLostRequestHoldsUpNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := newIdleReserve(t)
		_, err := r.admit(t.Context(), charge{cost: mb / 4}, &rpcpb.PutRequest{})
		must.OK(t, err)
		for range 20 {
			ticket, err := r.admit(t.Context(), charge{cost: mb / 4}, &rpcpb.PutRequest{})
			must.OK(t, err)
			ticket.End()
		}
	})
}

func TestDelayedMeasurementGivesNoCredit(t *testing.T) {
	r, m := newIdleReserve(t)
	m.reading = func() { // the disk fills, and another goroutine measures
		m.free.Store(0)
		r.measure()
	}
	r.measure()
	if _, admitted, _ := r.spend(demand{adds: true, bytes: mb}); admitted {
		t.Error("a request got space that the disk no longer has")
	}
}

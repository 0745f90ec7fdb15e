// Package report collects what members say about themselves, for the call Describe.
//
// A report is the state of one member. It has only facts that the parts of the member have
// published, so making it waits neither for a disk nor for another member. Package doctor draws the
// conclusions.
//
// A sample is the counters of a member at one time. A report has several, so one call shows whether
// something grows or stands still. [Samples.Run] is the only goroutine. [Gather] starts one for each
// member, and waits for them. Samples.mu is never held during a call.
package report

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
)

const (
	// connectedWait is the time that a connected member has for its report.
	connectedWait = time.Second
	// unconnectedWait is that time for other members. It is short, because the caller may have
	// waited for a starting member already.
	unconnectedWait = 300 * time.Millisecond
)

// Peers are the other members.
type Peers interface {
	// ActiveSince returns the time since which a member is connected, or the zero time.
	ActiveSince(id uint64) time.Time
	Info(ctx context.Context, to uint64, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error)
}

// Gather asks all members without a report for it, and sets the report or the reason why there is
// none.
func Gather(ctx context.Context, peers Peers, members []*coorddpb.MemberDescription) {
	var asking sync.WaitGroup
	for _, m := range members {
		if m.Report == nil {
			asking.Go(func() { ask(ctx, peers, m) })
		}
	}
	asking.Wait()
}

func ask(ctx context.Context, peers Peers, m *coorddpb.MemberDescription) {
	wait := connectedWait
	if peers.ActiveSince(m.Member.ID).IsZero() {
		wait = unconnectedWait
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	begin := time.Now()
	card, err := peers.Info(ctx, m.Member.ID, &peerpb.InfoRequest{Report: true})
	switch {
	case err != nil && time.Since(begin) >= wait:
		m.Silence = fmt.Sprintf("no answer within %v", wait)
	case err != nil:
		m.Silence = status.Convert(err).Message()
	case card.MemberId != m.Member.ID:
		m.Silence = fmt.Sprintf("member %x of cluster %x answers at its address", card.MemberId, card.ClusterId)
	case len(card.Takeover) > 0:
		m.Silence = "it still takes over the data directory of etcd"
	case card.Report == nil:
		m.Report = &coorddpb.MemberReport{
			MaxFormatLevel: max(card.Level, 1), Leader: card.Leader,
			Samples: []*coorddpb.Sample{{AppliedIndex: card.AppliedIndex, Revision: card.Revision}},
		}
	default:
		m.Report = card.Report
		// The member has read its clock at an unknown time during the call.
		at := card.Report.UnixMs
		m.ClockOffsetMs = at - min(max(at, begin.UnixMilli()), time.Now().UnixMilli())
	}
}

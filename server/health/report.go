package health

// This file and the files report_*.go collect what members say about themselves, for the call Describe.
//
// A report is the state of one member. It has only facts that the parts of the member have
// published, so it needs neither a disk nor another member. It waits a moment for [Handshakes].
// Package doctor draws the conclusions.
//
// A sample is the counters of a member at one time. A report has several, so one call shows whether
// something grows or stands still. The goroutines are [Samples.Run] and [Handshakes.Run]. The latter
// and [GatherReports] start one for each member, and wait for them. No mutex is held during a call.
//
// [Runs] counts the crashes of a member in a local file.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/protocol/errcode"
)

const (
	// connectedWait is the time that a connected member has for its report.
	connectedWait = time.Second
	// shortWait is that time for other members, and the least time for a caller with a near deadline.
	shortWait = 300 * time.Millisecond
	// responseTime is the time before the deadline of the caller at which the wait ends.
	responseTime = 200 * time.Millisecond
)

// Peers are the other members.
type Peers interface {
	// ActiveSince returns the time since which a member is connected, or the zero time.
	ActiveSince(id uint64) time.Time
	Info(ctx context.Context, to uint64, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error)
}

// GatherReports asks all members without a report for it, and sets the report or the reason why there is
// none. If ctx has a near deadline, GatherReports waits less, so that the response arrives before it. For a routine
// report, a member tries no new handshakes, see [Handshakes.Failures].
func GatherReports(ctx context.Context, peers Peers, members []*coorddpb.MemberDescription, routine bool) {
	missing := slices.DeleteFunc(slices.Clone(members), func(m *coorddpb.MemberDescription) bool { return m.Report != nil })
	limit := connectedWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, max(time.Until(deadline)-responseTime, shortWait)).Truncate(time.Millisecond)
	}
	begin := time.Now()
	for _, a := range ask.All(ctx, limit, missing, func(ctx context.Context, m *coorddpb.MemberDescription) (answer, error) {
		wait := limit
		if peers.ActiveSince(m.Member.ID).IsZero() {
			wait = shortWait
		}
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		peerInfo, err := peers.Info(ctx, m.Member.ID, &peerpb.InfoRequest{Report: true, Routine: routine})
		if err != nil && time.Since(begin) >= wait {
			err = fmt.Errorf("no answer within %v", wait)
		}
		return answer{peerInfo, begin, time.Now()}, err
	}) {
		describe(a.To, a.Value, a.Err)
	}
}

// answer is what a member has answered between two times.
type answer struct {
	peerInfo   *peerpb.InfoResponse
	begin, end time.Time
}

// describe sets the report of m, or the reason why there is none.
func describe(m *coorddpb.MemberDescription, a answer, err error) {
	switch peerInfo := a.peerInfo; {
	case err != nil:
		m.Silence = valid(status.Convert(err).Message())
		m.SilenceKind = errcode.Of(err)
		for _, detail := range status.Convert(err).Details() {
			if w, ok := detail.(*coorddpb.Waiting); ok {
				m.Waiting = w
			}
		}
	case peerInfo.MemberId != m.Member.ID:
		m.Silence = fmt.Sprintf("member %x of cluster %x answers at its address", peerInfo.MemberId, peerInfo.ClusterId)
	case len(peerInfo.Takeover) > 0:
		m.Silence = "it still takes over the data directory of etcd"
		m.Waiting = &coorddpb.Waiting{Reason: m.Silence}
	case peerInfo.Report == nil:
		m.Silence = "its release is older than 0.9.0, and makes no report (docs/upgrade.md#supported-releases)"
	default:
		m.Report = peerInfo.Report
		// The member has read its clock at an unknown time during the call.
		at := peerInfo.Report.UnixMs
		m.ClockOffsetMs = at - min(max(at, a.begin.UnixMilli()), a.end.UnixMilli())
	}
}

// NewestReports returns the report of the member that has applied the most entries.
func NewestReports(members []*coorddpb.MemberDescription) (newest *coorddpb.MemberReport) {
	var most uint64
	for _, m := range members {
		if r := m.Report; len(r.GetSamples()) > 0 && r.Samples[len(r.Samples)-1].AppliedIndex >= most {
			newest, most = r, r.Samples[len(r.Samples)-1].AppliedIndex
		}
	}
	return newest
}

// CleanReport replaces invalid UTF-8 in all texts of a message, since decoders refuse it. Paths and errors
// may have any bytes.
func CleanReport(message proto.Message) {
	m := message.ProtoReflect()
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		clean := func(v protoreflect.Value, set func(protoreflect.Value)) {
			switch {
			case f.Kind() == protoreflect.MessageKind:
				CleanReport(v.Message().Interface())
			case f.Kind() == protoreflect.StringKind && !utf8.ValidString(v.String()):
				set(protoreflect.ValueOfString(valid(v.String())))
			}
		}
		if !f.IsList() {
			clean(v, func(v protoreflect.Value) { m.Set(f, v) })
			return true
		}
		for i := range v.List().Len() {
			clean(v.List().Get(i), func(item protoreflect.Value) { v.List().Set(i, item) })
		}
		return true
	})
}

func valid(s string) string { return strings.ToValidUTF8(s, string(utf8.RuneError)) }

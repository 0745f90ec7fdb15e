package ask

// This file finds out who is at a peer URL. policy.go says what follows from that.

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/protocol/errcode"
	"github.com/coordd/coordd/protocol/errtext"
)

// Presence says who is at an address.
type Presence string

// The presences.
const (
	Down    Presence = "down"    // no process accepts connections
	Unclear Presence = "unclear" // a process may be there, and may have data
	Empty   Presence = "empty"   // a member waits without data
	Damaged Presence = "damaged" // a member waits with damaged files
	Ordered Presence = "ordered" // a member waits because of an order to rebuild
	Running Presence = "running" // a member describes itself
)

// Cause is the observation from which a presence follows.
type Cause string

// The causes.
const (
	NoListener   Cause = "no-listener"   // a connection is refused or times out, or DNS does not know the name
	SilentDNS    Cause = "silent-dns"    // the name server does not answer, which says nothing about the member
	RefusesTLS   Cause = "refuses-tls"   // one side does not accept the TLS of the other, or its lack
	NoAnswer     Cause = "no-answer"     // the process hangs, or refuses both questions
	OnlyID       Cause = "only-id"       // it gives only the id of its cluster, as when it starts between the questions
	NoData       Cause = "no-data"       // it looks for a cluster
	ReadsArchive Cause = "reads-archive" // it is about to restore a cluster of its own
	WithoutWAL   Cause = "without-wal"   // its files are damaged, and it has no readable entry
	WithWAL      Cause = "with-wal"      // its files are damaged, but it has read its WAL
	WithOrder    Cause = "with-order"    // it has the setting --rebuild, and does not start on its files
	Quarantined  Cause = "quarantined"   // it has data, and neither votes nor serves
	Answers      Cause = "answers"       // it takes part in its cluster
)

// Finding is the result of a probe.
type Finding struct {
	Presence Presence
	Cause    Cause
	// Info is the peer info of a running member. With the cause WithWAL, it has only the ids, the origin and the last
	// entry. With WithOrder, it has these as far as they are known, and the order. With OnlyID, it has only the id of
	// the cluster. Otherwise it is nil.
	Info *peerpb.InfoResponse
	// Err says why the member has not described itself. It is nil for a running member.
	Err error
}

// Prober finds out who is at an address.
type Prober struct {
	Network Network
	// Dial is like the function [Dial]. If it is nil, a process that hangs cannot be told from none, and is down.
	Dial func(context.Context, Address) error
	// Limit is the time for each step of a probe, of which there are at most three. Waiting for DNS does not count.
	Limit time.Duration
}

// Probe asks at one address. If ctx has ended meanwhile, the finding says nothing about the member.
func (p Prober) Probe(ctx context.Context, to Address) Finding {
	if err := p.dial(ctx, to); err != nil {
		if lookup, ok := errors.AsType[*net.DNSError](err); ok && lookup.IsTimeout {
			return Finding{Unclear, SilentDNS, nil, lookup}
		}
		return Finding{Down, NoListener, nil, err}
	}
	info, err := p.info(ctx, to)
	switch {
	case err == nil && info.Aside:
		return Finding{Running, Quarantined, info, nil}
	case err == nil:
		return Finding{Running, Answers, info, nil}
	case errtext.RefusedByTLS(err.Error()), errcode.Is(err, advice.NeedsTLS):
		return Finding{Unclear, RefusesTLS, nil, err}
	}
	return p.probeWaiting(ctx, to, err)
}

// probeWaiting asks the only question that a member without a cluster answers. infoErr is the error of Info.
func (p Prober) probeWaiting(ctx context.Context, to Address, infoErr error) Finding {
	ctx, cancel := dial.WithTimeout(ctx, p.Limit)
	defer cancel()
	answer, err := p.Network.Found(ctx, to, &peerpb.FoundRequest{})
	switch wal := describedWAL(err); {
	case err == nil && answer.ClusterId != 0:
		return Finding{Unclear, OnlyID, &peerpb.InfoResponse{ClusterId: answer.ClusterId}, infoErr}
	case err == nil:
		return Finding{Empty, NoData, nil, infoErr}
	case errcode.Is(err, advice.ReadsArchive):
		return Finding{Empty, ReadsArchive, nil, err}
	case wal != nil && errcode.Is(err, advice.WaitsWithOrder):
		return Finding{Ordered, WithOrder, wal, err}
	case wal != nil:
		return Finding{Damaged, WithWAL, wal, err}
	case errcode.Is(err, advice.WaitsWithDamage):
		return Finding{Damaged, WithoutWAL, nil, err}
	case p.Dial == nil:
		return Finding{Down, NoListener, nil, infoErr}
	}
	return Finding{Unclear, NoAnswer, nil, infoErr}
}

func (p Prober) dial(ctx context.Context, to Address) error {
	if p.Dial == nil {
		return nil
	}
	ctx, cancel := dial.WithTimeout(ctx, p.Limit)
	defer cancel()
	return p.Dial(ctx, to)
}

func (p Prober) info(ctx context.Context, to Address) (*peerpb.InfoResponse, error) {
	ctx, cancel := dial.WithTimeout(ctx, p.Limit)
	defer cancel()
	return p.Network.Info(ctx, to, &peerpb.InfoRequest{})
}

// describedWAL returns the detail with which a waiting member describes its WAL in a refusal, or nil.
func describedWAL(err error) *peerpb.InfoResponse {
	for _, detail := range status.Convert(err).Details() {
		if wal, ok := detail.(*peerpb.InfoResponse); ok {
			return wal
		}
	}
	return nil
}

// Dial returns nil if a process accepts connections at an address. It sends nothing.
func Dial(ctx context.Context, to Address) error {
	u, err := url.Parse(to.URL)
	if err != nil {
		return err
	}
	// An embedded member without a peer listener advertises this host.
	if u.Hostname() == "in-process" {
		return errors.New("the member has no peer listener")
	}
	network, address := "tcp", cmp.Or(to.Dial, u.Host)
	if strings.HasPrefix(u.Scheme, "unix") {
		network, address = "unix", u.Host+u.Path
	}
	conn, err := dial.Dial(ctx, network, address)
	if err == nil {
		// No data can be lost.
		_ = conn.Close()
	}
	return err
}

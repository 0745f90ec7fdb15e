package recovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/base/errtext"
	"github.com/coordd/coordd/internal/base/nettimeout"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/secret"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/transport"
)

// answerTime is the time that a member has to answer.
const answerTime = 3 * time.Second

// withoutDNS is the next step if DNS does not answer. No machine has the address in it (RFC 5737).
const withoutDNS = "fix DNS, or list that name in /etc/hosts while this command runs: with its last address, " +
	"or with 192.0.2.1 only if you know that the machine is destroyed or switched off"

// presence is what a question to a peer URL shows about a member. Of several URLs, the highest value counts.
type presence int

const (
	// gone means that nothing listens, or a member that cannot vote for the cluster.
	gone presence = iota
	// unclear means that DNS is silent, or that a listener does not describe itself, for example because it needs TLS.
	unclear
	// available means that a member with data of the cluster answers.
	available
	// ahead means that such a member has committed entries that the recovered data lack.
	ahead
)

// portWith returns a port that asks with the secret in a file, or without TLS if the name is empty.
func portWith(secretFile string) (*ask.Port, error) {
	port := new(ask.Port)
	if secretFile == "" {
		return port, nil
	}
	source, err := secret.Open(secretFile, nil)
	if err != nil {
		return nil, err
	}
	port.Dialing.ClientTLS, err = transport.TLSOptions{Issuer: &secret.Dialer{
		Source: source,
		Port:   secret.PeerPort,
	}}.Client()
	return port, err
}

// probe asks members of the cluster of newest whether they run, and returns their names and addresses by presence.
func probe(ctx context.Context, port *ask.Port, members []*member.Member, newest *source) map[presence]places {
	var urls []string
	for _, m := range members {
		urls = append(urls, m.PeerURLs...)
	}
	answers := ask.All(ctx, answerTime, urls, func(ctx context.Context, peerURL string) (presence, error) {
		return presenceAt(ctx, port, dial, peerURL, newest)
	})
	found := map[presence]places{unclear: {}, available: {}, ahead: {}}
	for _, m := range members {
		var best ask.Answer[string, presence]
		for _, a := range answers {
			if slices.Contains(m.PeerURLs, a.To) && a.Value > best.Value {
				best = a
			}
		}
		if best.Value != gone {
			found[best.Value][m.ID] = fmt.Sprintf("%s at %s", Label(m), best.To)
		}
		if best.Err != nil {
			found[best.Value][m.ID] += " (" + status.Convert(best.Err).Message() + ")"
		}
	}
	return found
}

// dial returns nil if a process accepts connections at an address.
func dial(ctx context.Context, to ask.Address) error {
	u, err := url.Parse(to.URL)
	if err != nil {
		return err
	}
	network := "tcp"
	if u.Scheme == "unix" || u.Scheme == "unixs" {
		network = "unix"
		u.Host += u.Path
	}
	conn, err := nettimeout.Dial(ctx, network, u.Host)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return err
}

// presenceAt asks at one peer URL. The error is the reason for unclear.
func presenceAt(
	ctx context.Context,
	port ask.Network,
	dial func(context.Context, ask.Address) error,
	peerURL string,
	newest *source,
) (presence, error) {
	err := dial(ctx, ask.Address{URL: peerURL})
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && lookup.IsTimeout {
		// The silence of a name server says nothing about the member.
		return unclear, fmt.Errorf("%w; %s", lookup, withoutDNS)
	}
	if err != nil {
		return gone, nil
	}
	info, err := port.Info(ctx, ask.Address{URL: peerURL}, &peerpb.InfoRequest{})
	if err != nil {
		// A member without data answers only this question.
		a, err := port.Found(ctx, ask.Address{URL: peerURL}, &peerpb.FoundRequest{})
		if err == nil && member.ID(a.ClusterId) != newest.cluster || errtext.WaitsForArchive(err) {
			return gone, nil
		}
		return unclear, err
	}
	isNewer := func(s *peerpb.Span) bool { return s.Last > newest.index || s.Term > newest.term }
	switch {
	case member.ID(info.ClusterId) != newest.cluster || info.Blank || info.Aside:
		return gone, nil
	case info.AppliedIndex > newest.index:
		return ahead, nil
	case slices.ContainsFunc(info.Spans, isNewer):
		return ahead, nil
	}
	return available, nil
}

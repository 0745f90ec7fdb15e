package recovery

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/forming/lineage"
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
	prober := ask.Prober{Network: port, Dial: ask.Dial, Limit: answerTime}
	answers := ask.All(ctx, answerTime, urls, func(ctx context.Context, peerURL string) (presence, error) {
		return presenceAt(ctx, prober, peerURL, newest)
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

// presenceAt asks at one peer URL. The error is the reason for unclear.
func presenceAt(ctx context.Context, prober ask.Prober, peerURL string, newest *source) (presence, error) {
	found := prober.Probe(ctx, ask.Address{URL: peerURL})
	verdict := ask.ForRecover.Judge(found)
	// Only the id decides, so a cluster that --force-new-cluster has continued counts, too.
	ours := lineage.Cluster{ID: uint64(newest.cluster)}
	foreign := found.Info != nil && !lineage.Of(found.Info).Matches(ours)
	isNewer := func(s *peerpb.Span) bool { return s.Last > newest.index || s.Term > newest.term }
	switch {
	case verdict == ask.Gone, foreign:
		return gone, nil
	case found.Cause == ask.SilentDNS:
		return unclear, fmt.Errorf("%w; %s", found.Err, withoutDNS)
	case verdict != ask.Counts:
		return unclear, found.Err
	case found.Info.Blank:
		return gone, nil
	case found.Info.AppliedIndex > newest.index, slices.ContainsFunc(found.Info.Spans, isNewer):
		return ahead, nil
	}
	return available, nil
}

package rebuild

// This file asks the members that still run.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/base/errtext"
	"github.com/coordd/coordd/internal/base/nettimeout"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/member"
)

// answerTime is the time that a member has for one answer.
const answerTime = 3 * time.Second

// peer is a process that has, or may have, usable data.
type peer struct {
	url string
	// peer info is nil if the process does not describe itself. unclear is the reason then.
	peerInfo *peerpb.InfoResponse
	unclear  string
	// serves is set if a quorum has confirmed the member's leader.
	serves bool
	// listed is set if the settings have the address, and not only old data.
	listed bool
	// damaged is set for a member that waits with damaged files. Its peer info has only the end of its WAL.
	damaged bool
}

// String returns the name and the address.
func (p peer) String() string {
	for _, m := range p.peerInfo.GetMembers() {
		if m.ID == p.peerInfo.MemberId && m.Name != "" {
			return m.Name + " at " + p.url
		}
	}
	return "the member at " + p.url
}

// belongsTo reports whether the member has data of the same cluster as a source.
func (p peer) belongsTo(s *Source) bool {
	if p.peerInfo == nil || s.cluster != 0 && uint64(s.cluster) != p.peerInfo.ClusterId {
		return false
	}
	return p.peerInfo.Origin == s.Origin && (s.Origin != 0 || s.cluster != 0)
}

// replaces reports whether the member's cluster was made to take the place of that of a source.
func (p peer) replaces(s *Source) bool {
	before := p.peerInfo.GetPredecessor()
	return s.Origin != 0 && (before.GetOrigin() == s.Origin || slices.Contains(before.GetRebuild().GetGivenUp(), s.Origin))
}

// committed returns the index of the last entry that the member knows to be committed, and the highest term of one.
func (p peer) committed() (index, term uint64) {
	index = p.peerInfo.GetAppliedIndex()
	for _, s := range p.peerInfo.GetSpans() {
		index = max(index, s.GetLast())
		term = max(term, s.GetTerm())
	}
	return index, term
}

// askAll asks at the addresses in the settings and in the sources.
func (m *Machine) askAll(ctx context.Context, sources []*Source) ([]peer, error) {
	m.stage("asking the other members")
	urls := slices.Clone(m.PeerURLs)
	for _, s := range sources {
		urls = append(urls, s.record.Others...)
		for _, other := range slices.Concat(s.members, s.electors) {
			urls = append(urls, other.PeerURLs...)
		}
	}
	addresses := slices.Clone(m.Addresses)
	for _, url := range urls {
		if to := (ask.Address{URL: url}); !slices.Contains(addresses, to) {
			addresses = append(addresses, to)
		}
	}
	var peers []peer
	for _, a := range ask.All(ctx, 4*answerTime, addresses, m.askOne) {
		if a.Err == nil {
			a.Value.listed = slices.Contains(m.Addresses, a.To)
			peers = append(peers, a.Value)
		}
	}
	return peers, context.Cause(ctx)
}

// askOne asks at one address. It returns an error if no member with usable data runs there.
func (m *Machine) askOne(ctx context.Context, to ask.Address) (peer, error) {
	info := func(confirmed bool) (*peerpb.InfoResponse, error) {
		ctx, cancel := nettimeout.WithTimeout(ctx, answerTime)
		defer cancel()
		return m.Network.Info(ctx, to, &peerpb.InfoRequest{Confirmed: confirmed})
	}
	limited, cancel := nettimeout.WithTimeout(ctx, answerTime)
	defer cancel()
	if m.Listens != nil && !m.Listens(limited, to) {
		return peer{}, fmt.Errorf("nothing listens at %s", to.URL)
	}
	peerInfo, err := info(false)
	if err != nil {
		if m.Listens == nil {
			return peer{}, err
		}
		lacks, wal := m.lacksData(ctx, to)
		if wal != nil {
			return peer{url: to.URL, peerInfo: wal, damaged: true}, nil
		}
		if lacks {
			return peer{}, err
		}
		return peer{url: to.URL, unclear: status.Convert(err).Message()}, nil
	}
	if peerInfo.Leader != 0 && !peerInfo.Aside {
		if confirmed, err := info(true); err == nil {
			return peer{url: to.URL, peerInfo: confirmed, serves: true}, nil
		}
	}
	return peer{url: to.URL, peerInfo: peerInfo}, nil
}

// lacksData reports whether the process at an address waits without data, or with damaged ones. If its WAL is
// intact, wal describes the end of that.
func (m *Machine) lacksData(ctx context.Context, to ask.Address) (lacks bool, wal *peerpb.InfoResponse) {
	ctx, cancel := nettimeout.WithTimeout(ctx, answerTime)
	defer cancel()
	answer, err := m.Network.Found(ctx, to, &peerpb.FoundRequest{})
	for _, detail := range status.Convert(err).Details() {
		if wal, ok := detail.(*peerpb.InfoResponse); ok {
			return true, wal
		}
	}
	return err == nil && answer.ClusterId == 0 || errtext.WaitsForArchive(err) || errtext.WaitsWithDamage(err), nil
}

// describeRunning completes the source of a running member from its peer info, because its data file is locked.
func (s *Source) describeRunning(peers []peer) {
	for _, p := range peers {
		if !s.Running ||
			p.peerInfo == nil ||
			p.peerInfo.MemberId != uint64(s.id) ||
			p.peerInfo.ClusterId != uint64(s.cluster) {
			continue
		}
		s.Origin = p.peerInfo.Origin
		s.Revision = p.peerInfo.Revision
		s.Empty = p.peerInfo.Unused
		s.members = p.members()
	}
}

// members returns the members in the peer info.
func (p peer) members() (members []*member.Member) {
	for _, m := range p.peerInfo.GetMembers() {
		members = append(members, &member.Member{
			ID:        member.ID(m.ID),
			Name:      m.Name,
			PeerURLs:  m.PeerURLs,
			IsLearner: m.IsLearner,
			IsReplica: m.IsReplica,
		})
	}
	return members
}

// checkStopped refuses if the member of this machine runs, with its own directory or with another one.
func checkStopped(own *Source, urls []string, peers []peer) error {
	if own.Running {
		return refuse(guardRunning, "the member in %s runs: stop it (with the packages: systemctl stop coordd), "+
			"and repeat the command", own.Path)
	}
	for _, p := range peers {
		if p.peerInfo != nil && slices.Contains(urls, p.url) {
			return refuse(guardRunning, "%v runs at the address of this member, but not with %s: "+
				"stop it, or correct the data directory and the address in the settings", p, own.Path)
		}
	}
	return nil
}

// labelOf returns the name and the address of a member.
func labelOf(m *member.Member) string {
	return fmt.Sprintf("%s (%s)", cmp.Or(m.Name, m.ID.String()), strings.Join(m.PeerURLs, ","))
}

package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/server/founding"
	"github.com/coordd/coordd/server/membership"
)

// FormingNetwork carries the calls of members without data, and answers them. See package founding.
type FormingNetwork interface {
	// Found asks the member at an address about the founding of a cluster.
	Found(ctx context.Context, to founding.Address, r *peerpb.FoundRequest) (*peerpb.FoundResponse, error)
	// Join asks the leader of a cluster, which is at url, to add this member.
	Join(ctx context.Context, url string, r *peerpb.JoinRequest) (*peerpb.JoinResponse, error)
	// Answer passes calls of Found by others to found, until stop is called. It is for a member without a
	// cluster. Otherwise, the calls go to peer.Config.Service.
	Answer(found func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error)) (stop func() error)
}

// peerPort is the FormingNetwork of a real member.
type peerPort struct {
	listeners []net.Listener // relays
	dialing   peer.Dialing
	questions *peer.Questions // of a member without a cluster, set by Answer; nil for a member with a cluster
}

func (c Config) formingNetwork() FormingNetwork {
	if c.FormingNetwork != nil {
		return c.FormingNetwork
	}
	return &peerPort{listeners: c.PeerListeners, dialing: c.dialing()}
}

// Found implements FormingNetwork.
func (p *peerPort) Found(ctx context.Context, to founding.Address, r *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	d := p.dialing
	d.Address = to.Dial
	if p.questions != nil {
		return p.questions.Found(ctx, to.URL, r, d)
	}
	return peer.Found(ctx, to.URL, r, d)
}

// Join implements FormingNetwork.
func (p *peerPort) Join(ctx context.Context, url string, r *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	return peer.Join(ctx, url, r, p.dialing)
}

// Answer implements FormingNetwork.
func (p *peerPort) Answer(found func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error)) (stop func() error) {
	lobby := peer.NewLobby(found)
	for _, ln := range p.listeners {
		if r, ok := ln.(*transport.Relay); ok {
			lobby.Serve(r.Turn())
		}
	}
	questions := new(peer.Questions)
	p.questions = questions
	return func() error {
		questions.Close()
		return lobby.Close()
	}
}

// form describes a new member that finds or founds its cluster by Config.Join. Meanwhile it answers other
// members on the peer listeners, which must be relays.
func form(ctx context.Context, cfg Config) (datadir.New, error) {
	urls, err := member.ParsePeerURLs(cfg.PeerURLs)
	if err != nil {
		return datadir.New{}, err
	}
	network := cfg.formingNetwork()
	f, err := founding.New(founding.Config{
		PeerURLs: urls, Join: cfg.Join, Expect: cfg.Expect, FS: cfg.FS, Dir: cfg.dir().WALDir(),
		Ask: network.Found, AskToJoin: network.Join, LookupHost: cfg.LookupHost,
		Pause: cfg.Tick, Timeout: 2 * cfg.electionTimeout(), JoinTimeout: 2 * cfg.requestTimeout(), OnWait: cfg.OnWait, Logger: cfg.Logger,
	})
	if err != nil {
		return datadir.New{}, err
	}
	stop := network.Answer(f.Found)
	cluster, err := f.Run(ctx)
	if err := errors.Join(err, stop()); err != nil {
		return datadir.New{}, err
	}
	n := datadir.New{Self: cluster.Self, Members: cluster.Members}
	if cluster.Founder {
		n = datadir.Founder(cluster.Self, cluster.Members)
	}
	n.Cluster = cluster.Cluster
	return n, nil
}

// relays returns listeners that several servers can use one after another. They accept at once, so
// the time in which the member loads its data counts as listening for callers.
func relays(listeners []net.Listener) []net.Listener {
	out := slices.Clone(listeners)
	for i, ln := range out {
		r := transport.NewRelay(ln)
		r.Start()
		out[i] = r
	}
	return out
}

// blank returns the id of the member without data at a peer URL.
func (n *Node) blank(ctx context.Context, url string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.requestTimeout())
	defer cancel()
	r, err := n.cfg.formingNetwork().Found(ctx, founding.Address{URL: url}, &peerpb.FoundRequest{})
	switch {
	case err != nil:
		return 0, errors.New(status.Convert(err).Message())
	case r.ClusterId != 0:
		return 0, fmt.Errorf("member %v at %s belongs to cluster %v", member.ID(r.GetMember().GetId()), url, member.ID(r.ClusterId))
	}
	return r.GetMember().GetId(), nil
}

// Found answers a member without data that looks for a cluster.
func (s peerService) Found(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	if s.n.asideReason() != "" { // the caller may join the other cluster, but must not found a third
		return nil, status.Error(codes.Unavailable, "it has data, and stands aside for another cluster")
	}
	r := &peerpb.FoundResponse{Member: &peerpb.FoundingMember{Id: s.n.id, PeerUrls: s.n.cfg.PeerURLs}, ClusterId: s.n.clusterID}
	if leader := s.n.members.Get(s.n.Leader()); leader != nil {
		r.LeaderUrls = leader.PeerURLs
	}
	return r, nil
}

// Join adds a member without data to the cluster. Only the leader does that, and only if it was started
// with Config.Join, too.
func (s peerService) Join(ctx context.Context, r *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	if len(s.n.cfg.Join) == 0 {
		return nil, status.Error(codes.FailedPrecondition, "the members of this cluster were started without --join; add the new member with \"coordd member add\", or restart them with --join")
	}
	if err := s.n.admitLevel(r.Level); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	members, err := s.n.Members.changes.Admit(ctx, r.Id, r.PeerUrls)
	if errors.Is(err, membership.ErrTaken) {
		return nil, status.Error(codes.AlreadyExists, err.Error())
	}
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return &peerpb.JoinResponse{ClusterId: s.n.clusterID, Members: members}, nil
}

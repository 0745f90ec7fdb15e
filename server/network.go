package server

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/server/founding"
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

// peerNetwork is how a member reaches the others. Only withNetwork knows whether it is real.
type peerNetwork struct {
	ask.Network
	// infos carries the questions of a running member.
	infos        ask.Network
	newTransport func(peer.Config) (Transport, error)
	relays       []*transport.Relay // the peer listeners
	listens      bool               // other members can call this one
	forms        bool               // Found reaches the network in which the members are
}

// withNetwork returns the configuration with its network. The peer listeners become relays, which
// several servers can use one after another. They accept at once, so the time in which the member
// loads its data counts as listening for callers.
func (c Config) withNetwork() Config {
	n := peerNetwork{listens: len(c.PeerListeners) > 0, forms: c.NewTransport == nil || c.FormingNetwork != nil}
	n.newTransport = func(p peer.Config) (Transport, error) {
		p.NoCallbacks = c.KeepPeerURLs // a clone looks like a member behind a firewall
		return realTransport(p)
	}
	var listeners []net.Listener
	for _, ln := range c.PeerListeners {
		r := transport.NewRelay(ln)
		r.Start()
		n.relays = append(n.relays, r)
		listeners = append(listeners, r)
	}
	var reason atomic.Value
	reason.Store("")
	onWait := c.OnWait
	c.OnWait = func(why string) {
		if reason.Store(why); onWait != nil {
			onWait(why)
		}
	}
	n.Network = &ask.Port{
		Dialing:   c.dialing(),
		Listeners: n.relays,
		Reason:    func() string { return reason.Load().(string) },
	}
	n.infos = n.Network
	if c.FetchInfo != nil {
		n.Network = ask.ReplaceInfo(n.Network, c.FetchInfo)
	}
	// A FetchInfo of another module cannot ask for a confirmed answer, so the real transport does without it.
	if c.NewTransport != nil {
		n.newTransport = c.NewTransport
		n.listens = true
		n.infos = n.Network
	}
	if c.FormingNetwork != nil {
		n.Network = replacedForming{c.FormingNetwork, n.Network}
	}
	c.PeerListeners = listeners
	c.network = n
	return c
}

func realTransport(p peer.Config) (Transport, error) {
	t, err := peer.New(p)
	if err != nil {
		return nil, err // not a nil *peer.Transport in a Transport that is not nil
	}
	return t, nil
}

// replacedForming is an [ask.Network] with Config.FormingNetwork.
type replacedForming struct {
	FormingNetwork
	rest ask.Network
}

func (n replacedForming) Found(
	ctx context.Context,
	to ask.Address,
	r *peerpb.FoundRequest,
) (*peerpb.FoundResponse, error) {
	return n.FormingNetwork.Found(ctx, founding.Address(to), r)
}

func (n replacedForming) Info(
	ctx context.Context,
	to ask.Address,
	r *peerpb.InfoRequest,
) (*peerpb.InfoResponse, error) {
	return n.rest.Info(ctx, to, r)
}

func (n replacedForming) LastCaller() ([]string, time.Time) { return n.rest.LastCaller() }

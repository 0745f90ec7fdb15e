package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/memberpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/internal/standing"
	"github.com/coordd/coordd/member"
)

// maxAdvertisePause is the longest time between two tries to store the addresses of this member.
const maxAdvertisePause = time.Minute

// addresses are the URLs that a member advertises. They never change.
type addresses struct{ peer, client []string }

func newAddresses(peerURLs, clientURLs []string) *addresses {
	peer, _ := member.ParsePeerURLs(peerURLs) // a member with data runs without valid ones
	return &addresses{peer: peer, client: slices.Clone(clientURLs)}
}

// Advertise replaces Config.PeerURLs and Config.ClientURLs. It returns at once. The member stores the URLs in the
// cluster as it does after a start.
func (n *Node) Advertise(peerURLs, clientURLs []string) {
	n.advertised.Store(newAddresses(peerURLs, clientURLs))
	n.readvertise()
}

// readvertise makes advertise store the addresses again.
func (n *Node) readvertise() {
	select {
	case n.readvertised <- struct{}{}:
	default:
	}
}

// advertise stores the addresses of this member when it is ready, and after each call of Advertise. It does not undo
// a later MemberUpdate, by which an operator prepares a move.
func (n *Node) advertise(ctx context.Context) error {
	select {
	case <-n.members.Ready():
	case <-ctx.Done():
		return nil
	}
	n.readyRevision.Store(n.Revision())
	n.keeper.Wake()
	for pause := n.cfg.electionTimeout(); ; {
		var retry <-chan time.Time
		a := n.advertised.Load()
		if err := errors.Join(n.storePeerURLs(ctx, a.peer), n.storeClientURLs(ctx, a.client)); err != nil && ctx.Err() == nil {
			n.lg.Warn("cannot store the addresses of this member; trying again", zap.Strings("peer-urls", a.peer), zap.Error(err))
			retry, pause = time.After(pause), min(2*pause, maxAdvertisePause)
		}
		select {
		case <-retry:
		case <-n.readvertised:
		case <-ctx.Done():
			return nil
		}
	}
}

func (n *Node) storeClientURLs(ctx context.Context, urls []string) error {
	if me := n.members.Get(n.id); me == nil || slices.Equal(me.ClientURLs, urls) {
		return nil
	}
	_, err := replicatedLog{n}.Propose(ctx, &requestpb.InternalRaftRequest{ClusterMemberAttrSet: &memberpb.ClusterMemberAttrSetRequest{
		Member_ID: n.id, MemberAttributes: &memberpb.Attributes{Name: n.cfg.Name, ClientUrls: urls},
	}})
	return err
}

// storePeerURLs replaces the stored peer URLs of this member by urls, if these are better. Stored URLs that work
// remain, since an operator may have set them. The default of a forgotten flag never replaces a real address.
func (n *Node) storePeerURLs(ctx context.Context, urls []string) error {
	me := n.members.Get(n.id)
	if me == nil || len(urls) == 0 || slices.Equal(me.PeerURLs, urls) {
		return nil
	}
	switch stored, given := reachOf(me.PeerURLs), reachOf(urls); {
	case n.cfg.KeepPeerURLs, given < stored, given == noReach, given == stored && n.answersAt(ctx, me.PeerURLs) == nil, n.reachedByOthers(ctx):
		n.lg.Info("keeping the stored peer URLs, which differ from --initial-advertise-peer-urls; to change them, use coordd member update",
			zap.Strings("stored", me.PeerURLs), zap.Strings("peer-urls", urls))
		return nil
	}
	if err := n.answersAt(ctx, urls); err != nil {
		return fmt.Errorf("%w; correct --initial-advertise-peer-urls, or use coordd member update", err)
	}
	_, err := n.MemberUpdate(ctx, n.id, urls)
	if errors.Is(err, errs.ErrPeerURLExist) {
		// If members have swapped their addresses, each waits for the other, until one gives up its old address.
		if nowhere := []string{fmt.Sprintf("unix://moved-%x:0", n.id)}; !slices.Equal(me.PeerURLs, nowhere) {
			_, _ = n.MemberUpdate(ctx, n.id, nowhere) // the next try repeats it
		}
		return fmt.Errorf("%w; start the member that had this address, or remove it with coordd member remove", err)
	}
	if err == nil {
		n.lg.Warn("stored the new peer URLs of this member", zap.Strings("old", me.PeerURLs), zap.Strings("peer-urls", urls))
	}
	return err
}

// reachedByOthers reports whether all members that can check it, and at least one, reach this process at its stored
// peer URLs. Behind a NAT or a tunnel, a member does not reach itself there.
func (n *Node) reachedByOthers(ctx context.Context) (reached bool) {
	for _, m := range n.data.Members().Members() {
		if uint64(m.ID) == n.id {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, n.cfg.requestTimeout())
		c, err := n.transport.Info(limited, uint64(m.ID), &peerpb.InfoRequest{Probe: n.id})
		cancel()
		if err != nil || c.Process == 0 { // it is down, or a release of level 1
			continue
		}
		if reached = slices.Contains(c.Probed, n.keeper.Card().Process); !reached {
			break
		}
	}
	return reached
}

// probe returns the processes that answer at the stored peer URLs of a member.
func (n *Node) probe(ctx context.Context, id uint64) (processes []uint64) {
	m := n.members.Get(id)
	if m == nil {
		return nil
	}
	for _, u := range m.PeerURLs {
		limited, cancel := context.WithTimeout(ctx, n.cfg.requestTimeout()/time.Duration(2*len(m.PeerURLs)))
		if c, err := n.ask(limited, standing.Address{URL: u}, &peerpb.InfoRequest{}); err == nil {
			processes = append(processes, c.Process)
		}
		cancel()
	}
	return processes
}

// answersAt returns nil if this process answers at one of the peer URLs.
func (n *Node) answersAt(ctx context.Context, urls []string) (err error) {
	for _, u := range urls {
		limited, cancel := context.WithTimeout(ctx, n.cfg.requestTimeout())
		c, failed := n.ask(limited, standing.Address{URL: u}, &peerpb.InfoRequest{})
		cancel()
		switch {
		case failed != nil:
			err = fmt.Errorf("this member does not answer at %s: %w", u, failed)
		case c.Process != n.keeper.Card().Process:
			err = fmt.Errorf("another process answers at %s", u)
		default:
			return nil
		}
	}
	return err
}

// reach is from where an address can be used.
type reach int

const (
	noReach      reach = iota // package embed's address of a member without a listener
	localReach                // from this machine
	networkReach              // from other machines
)

// reachOf returns the widest reach of valid URLs.
func reachOf(urls []string) (widest reach) {
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil || u.Hostname() == "in-process" {
			continue
		}
		ip := net.ParseIP(u.Hostname())
		if u.Scheme != "unix" && u.Scheme != "unixs" && u.Hostname() != "localhost" && !ip.IsLoopback() && !ip.IsUnspecified() {
			return networkReach
		}
		widest = localReach
	}
	return widest
}

package admission

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/memberpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/internal/base/wakeup"
	"github.com/coordd/coordd/internal/forming/splitbrain"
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

// Advertise replaces Options.PeerURLs and Options.ClientURLs. It returns at once. The member stores the URLs in the
// cluster as it does after a start.
func (p *Place) Advertise(peerURLs, clientURLs []string) {
	p.advertised.Store(newAddresses(peerURLs, clientURLs))
	p.readvertise()
}

// Advertised returns the peer URLs in the settings of this member, or those of the last Advertise.
func (p *Place) Advertised() []string { return slices.Clone(p.advertised.Load().peer) }

// PeerURLs returns the peer URLs at which the others know this member, and those in the configuration.
func (p *Place) PeerURLs() (urls []string) {
	if me := p.o.Data.Members().Get(member.ID(p.id)); me != nil {
		urls = slices.Clone(me.PeerURLs)
	}
	listed := len(urls) > 0
	for _, u := range p.advertised.Load().peer {
		if !slices.Contains(urls, u) && (!p.o.KeepPeerURLs || !listed) {
			urls = append(urls, u)
		}
	}
	return urls
}

// readvertise makes advertise store the addresses again.
func (p *Place) readvertise() { wakeup.Send(p.readvertised) }

// advertise stores the addresses of this member when it is ready, and after each call of Advertise. It does not undo
// a later MemberUpdate, by which an operator prepares a move.
func (p *Place) advertise(ctx context.Context) error {
	select {
	case <-p.parts.Members.Ready():
	case <-ctx.Done():
		return nil
	}
	p.readyRevision.Store(p.o.Data.Revision())
	p.Keeper.Wake()
	for pause := p.o.electionTimeout(); ; {
		var retry <-chan time.Time
		a := p.advertised.Load()
		if err := errors.Join(p.storePeerURLs(ctx, a.peer), p.storeClientURLs(ctx, a.client)); err != nil && ctx.Err() == nil {
			p.o.Logger.Warn("cannot store the addresses of this member; trying again", zap.Strings("peer-urls", a.peer), zap.Error(err))
			retry, pause = time.After(pause), min(2*pause, maxAdvertisePause)
		}
		select {
		case <-retry:
		case <-p.readvertised:
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *Place) storeClientURLs(ctx context.Context, urls []string) error {
	if me := p.parts.Members.Get(p.id); me == nil || slices.Equal(me.ClientURLs, urls) {
		return nil
	}
	_, err := p.parts.Members.Log.Propose(ctx, &requestpb.InternalRaftRequest{ClusterMemberAttrSet: &memberpb.ClusterMemberAttrSetRequest{
		Member_ID: p.id, MemberAttributes: &memberpb.Attributes{Name: p.o.Name, ClientUrls: urls},
	}})
	return err
}

// storePeerURLs replaces the stored peer URLs of this member by urls, if these are better. Stored URLs that work
// remain, since an operator may have set them. The default of a forgotten flag never replaces a real address.
func (p *Place) storePeerURLs(ctx context.Context, urls []string) error {
	me := p.parts.Members.Get(p.id)
	if me == nil || len(urls) == 0 || slices.Equal(me.PeerURLs, urls) {
		return nil
	}
	plain := func(u string) bool { return strings.HasPrefix(u, "http:") }
	switch stored, given := reachOf(me.PeerURLs), reachOf(urls); {
	case p.o.PeerOnlyTLS && !p.o.KeepPeerURLs && given >= stored && slices.ContainsFunc(me.PeerURLs, plain) && !slices.ContainsFunc(urls, plain):
		// The stored URLs work only because members ignore the scheme. A member that replaces this one would not match them.
	case p.o.KeepPeerURLs, given < stored, given == noReach, given == stored && p.answersAt(ctx, me.PeerURLs) == nil, p.reachedByOthers(ctx):
		p.o.Logger.Info("keeping the stored peer URLs, which differ from --initial-advertise-peer-urls; to change them, use coordd member update",
			zap.Strings("stored", me.PeerURLs), zap.Strings("peer-urls", urls))
		return nil
	}
	if err := p.answersAt(ctx, urls); err != nil {
		return fmt.Errorf("%w; correct --initial-advertise-peer-urls, or use coordd member update", err)
	}
	_, err := p.parts.Update(ctx, p.id, urls)
	if errors.Is(err, errs.ErrPeerURLExist) {
		// If members have swapped their addresses, each waits for the other, until one gives up its old address.
		if nowhere := []string{fmt.Sprintf("unix://moved-%x:0", p.id)}; !slices.Equal(me.PeerURLs, nowhere) {
			_, _ = p.parts.Update(ctx, p.id, nowhere) // the next try repeats it
		}
		return fmt.Errorf("%w; start the member that had this address, or remove it with coordd member remove", err)
	}
	if err == nil {
		p.o.Logger.Warn("stored the new peer URLs of this member", zap.Strings("old", me.PeerURLs), zap.Strings("peer-urls", urls))
	}
	return err
}

// reachedByOthers reports whether all members that can check it, and at least one, reach this process at its stored
// peer URLs. Behind a NAT or a tunnel, a member does not reach itself there.
func (p *Place) reachedByOthers(ctx context.Context) (reached bool) {
	for _, m := range p.o.Data.Members().Members() {
		if uint64(m.ID) == p.id {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, p.o.Timeout)
		c, err := p.parts.Peers.Info(limited, uint64(m.ID), &peerpb.InfoRequest{Probe: p.id})
		cancel()
		if err != nil || c.Process == 0 { // it is down, or a release of level 1
			continue
		}
		if reached = slices.Contains(c.Probed, p.Keeper.Card().Process); !reached {
			break
		}
	}
	return reached
}

// probe returns the processes that answer at the stored peer URLs of a member.
func (p *Place) probe(ctx context.Context, id uint64) (processes []uint64) {
	m := p.parts.Members.Get(id)
	if m == nil {
		return nil
	}
	for _, u := range m.PeerURLs {
		limited, cancel := context.WithTimeout(ctx, p.o.Timeout/time.Duration(2*len(m.PeerURLs)))
		if c, err := p.ask(limited, splitbrain.Address{URL: u}, &peerpb.InfoRequest{}); err == nil {
			processes = append(processes, c.Process)
		}
		cancel()
	}
	return processes
}

// answersAt returns nil if this process answers at one of the peer URLs.
func (p *Place) answersAt(ctx context.Context, urls []string) (err error) {
	for _, u := range urls {
		limited, cancel := context.WithTimeout(ctx, p.o.Timeout)
		c, failed := p.ask(limited, splitbrain.Address{URL: u}, &peerpb.InfoRequest{})
		cancel()
		switch {
		case failed != nil:
			err = fmt.Errorf("this member does not answer at %s: %w", u, failed)
		case c.Process != p.Keeper.Card().Process:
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

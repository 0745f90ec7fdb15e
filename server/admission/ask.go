package admission

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cluster/founding"
	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/peer"
)

// configured returns the addresses in Options.Join and Options.InitialCluster.
func (ac *Controller) configured(ctx context.Context) (all []splitbrain.Address) {
	if len(ac.o.Join) > 0 && len(ac.o.PeerURLs) > 0 {
		for name, a := range founding.Resolve(ctx, founding.Config{
			PeerURLs:   ac.o.PeerURLs,
			Join:       ac.o.Join,
			LookupHost: ac.o.LookupHost,
			Timeout:    ac.o.Timeout,
		}) {
			all = append(all, splitbrain.Address{
				URL:    a.URL,
				Dial:   a.Dial,
				Name:   name,
				Joined: true,
			})
		}
		return all
	}
	listed, _ := member.ParseInitialCluster(ac.o.InitialCluster, ac.o.ClusterToken) // see Loops
	for _, m := range listed {
		for _, url := range m.PeerURLs {
			if m.Name != ac.o.Name {
				all = append(all, splitbrain.Address{URL: url})
			}
		}
	}
	return all
}

// ask returns the peer info of the member at an address.
func (ac *Controller) ask(
	ctx context.Context,
	to splitbrain.Address,
	r *peerpb.InfoRequest,
) (c *peerpb.InfoResponse, err error) {
	if to.URL == "" || to.Member != ac.id && ac.Connected(to.Member) {
		c, err = ac.parts.Peers.Info(ctx, to.Member, r)
	} else {
		c, err = ac.askAt(ctx, to, r)
	}
	if err := ac.noteEtcd(to.Member, c, err); err != nil {
		return nil, err
	}
	return c, nil
}

// askAt asks on a new connection. If the link to the member is reversed meanwhile, it asks there.
// Otherwise a member that cannot connect would take part without having heard any answer.
func (ac *Controller) askAt(
	ctx context.Context,
	to splitbrain.Address,
	r *peerpb.InfoRequest,
) (*peerpb.InfoResponse, error) {
	direct, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for direct.Err() == nil && !ac.parts.Reversed(to.Member) {
			select {
			case <-time.After(ac.o.Tick):
			case <-direct.Done():
			}
		}
	}()
	c, err := ac.o.Network.Info(direct, ask.Address{URL: to.URL, Dial: to.Dial}, r)
	if err != nil && ac.parts.Reversed(to.Member) {
		return ac.parts.Peers.Info(ctx, to.Member, r)
	}
	return c, err
}

// noteEtcd records the answer of a member, and returns its error for package splitbrain. A member of etcd is silent
// while coordd replaces it, and still has its data then.
func (ac *Controller) noteEtcd(id uint64, c *peerpb.InfoResponse, err error) error {
	switch {
	case id == 0:
	case errors.Is(err, peer.ErrEtcd) || len(c.GetTakeover()) > 0:
		ac.ofEtcd.Store(id, true)
	case err == nil:
		ac.ofEtcd.Delete(id)
	}
	if _, found := ac.ofEtcd.Load(id); found && err != nil {
		return fmt.Errorf("%w: %w", splitbrain.ErrEtcd, err)
	}
	return err
}

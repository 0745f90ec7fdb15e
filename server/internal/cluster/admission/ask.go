package admission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/base/errtext"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/forming/splitbrain"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/server/founding"
)

// configured returns the addresses in Options.Join and Options.InitialCluster.
func (p *Place) configured(ctx context.Context) (all []splitbrain.Address) {
	if len(p.o.Join) > 0 && len(p.o.PeerURLs) > 0 {
		for name, a := range founding.Resolve(ctx, founding.Config{
			PeerURLs:   p.o.PeerURLs,
			Join:       p.o.Join,
			LookupHost: p.o.LookupHost,
			Timeout:    p.o.Timeout,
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
	listed, _ := member.ParseInitialCluster(p.o.InitialCluster, p.o.ClusterToken) // see Loops
	for _, m := range listed {
		for _, url := range m.PeerURLs {
			if m.Name != p.o.Name {
				all = append(all, splitbrain.Address{URL: url})
			}
		}
	}
	return all
}

// ask returns the peer info of the member at an address.
func (p *Place) ask(ctx context.Context, to splitbrain.Address, r *peerpb.InfoRequest) (c *peerpb.InfoResponse, err error) {
	if to.URL == "" || to.Member != p.id && p.Connected(to.Member) {
		c, err = p.parts.Peers.Info(ctx, to.Member, r)
	} else {
		c, err = p.askAt(ctx, to, r)
	}
	if err := p.noteEtcd(to.Member, c, err); err != nil {
		return nil, err
	}
	if c.Process == 0 {
		p.completeInfo(ctx, c)
	}
	return c, nil
}

// askAt asks on a new connection. If the link to the member is reversed meanwhile, it asks there.
// Otherwise a member that cannot connect would take part without having heard any answer.
func (p *Place) askAt(ctx context.Context, to splitbrain.Address, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	direct, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for direct.Err() == nil && !p.parts.Reversed(to.Member) {
			select {
			case <-time.After(p.o.Tick):
			case <-direct.Done():
			}
		}
	}()
	c, err := p.o.Network.Info(direct, ask.Address{URL: to.URL, Dial: to.Dial}, r)
	if err != nil && p.parts.Reversed(to.Member) {
		return p.parts.Peers.Info(ctx, to.Member, r)
	}
	return c, err
}

// completeInfo adds what a release of level 1 does not answer, but shows by refusing a call: that it has removed
// this member, or has data of another origin.
func (p *Place) completeInfo(ctx context.Context, c *peerpb.InfoResponse) {
	c.Served = c.Leader != 0
	if c.ClusterId != p.clusterID || p.Connected(c.MemberId) {
		return
	}
	_, err := p.parts.Peers.Windows(ctx, c.MemberId, &peerpb.WindowsRequest{After: c.AppliedIndex})
	switch s := status.Convert(err); {
	case s.Code() == codes.PermissionDenied && !slices.ContainsFunc(c.Members, func(m *rpcpb.Member) bool { return m.ID == p.id }):
		c.Removed = []uint64{p.id}
	case s.Code() == codes.FailedPrecondition:
		c.Origin = cmp.Or(errtext.OtherOrigin(s.Message()), c.Origin) // with 0, the id of the cluster decides
	}
}

// noteEtcd records the answer of a member, and returns its error for package splitbrain. A member of etcd is silent
// while coordd replaces it, and still has its data then.
func (p *Place) noteEtcd(id uint64, c *peerpb.InfoResponse, err error) error {
	switch {
	case id == 0:
	case errors.Is(err, peer.ErrEtcd) || len(c.GetTakeover()) > 0:
		p.ofEtcd.Store(id, true)
	case err == nil:
		p.ofEtcd.Delete(id)
	}
	if _, found := p.ofEtcd.Load(id); found && err != nil {
		return fmt.Errorf("%w: %w", splitbrain.ErrEtcd, err)
	}
	return err
}

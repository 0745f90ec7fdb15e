package hosts

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/tests/cluster"
)

// hangTTL is the TTL in seconds of the lease that must outlive a hung member. It leaves time for a very busy machine.
const hangTTL = 30

// hangBehindBalancer pauses a member at which the balancer has placed a watch and the renewals of a lease. The balancer
// leaves those streams open, so the Go client must replace both while the member is paused.
func hangBehindBalancer(d *Deployment, rng *rand.Rand) error {
	ctx, cancel := context.WithTimeout(d.t.Context(), ResumeLimit)
	defer cancel()
	victim, direct := pick(rng, d.Site.Cluster.Members), d.Routes[0].Native
	c, err := client.New([]string{clientURL(balancer.name)}, client.WithTLS(d.Site.Cluster.TLS))
	if err != nil {
		return err
	}
	defer c.Close()
	id, err := memberID(ctx, direct, victim)
	if err != nil {
		return err
	}
	watcher, err := watchAt(ctx, c, id)
	if err != nil {
		return err
	}
	keeper, renewing, err := renewAt(ctx, d, id)
	if err != nil {
		return err
	}
	defer renewing.Close()

	d.Logf("  %s hangs", victim.Name)
	victim.Pause()
	defer victim.Resume()
	// A renewal that is sent this much later cannot have reached the member before the signal.
	renewedBeyond := time.Now().Add((hangTTL + 1) * time.Second)
	for keeper.Expires().Before(renewedBeyond) {
		select {
		case <-keeper.Renewed():
		case <-keeper.Done():
			return fmt.Errorf("the renewals have ended: %w", keeper.Err())
		}
	}
	put, err := direct.Put(ctx, probeKey, "")
	for err == nil && watcher.Revision() < put.Header.Revision {
		_, err = watcher.Next(ctx)
	}
	return err
}

// memberID returns the id of a member.
func memberID(ctx context.Context, c *client.Client, m *cluster.Member) (uint64, error) {
	list, err := c.MemberList(ctx)
	for _, listed := range list.GetMembers() {
		if listed.Name == m.Name {
			return listed.ID, nil
		}
	}
	return 0, errors.Join(fmt.Errorf("found no id of %s", m.Name), err)
}

// watchAt opens watch streams until the balancer leads one to a member.
func watchAt(ctx context.Context, c *client.Client, member uint64) (*client.Watcher, error) {
	for {
		w := c.Watch(ctx, probeKey, client.WithOwnStream(), client.WithCreatedNotify())
		if created, err := w.Next(ctx); err != nil || created.Header.MemberId == member {
			return w, err
		}
		w.Close()
	}
}

// renewAt starts clients until the balancer leads the renewals of one to a member. The caller must close that client.
func renewAt(ctx context.Context, d *Deployment, member uint64) (*client.Keeper, *client.Client, error) {
	lease, err := d.Routes[0].Native.Grant(ctx, hangTTL)
	if err != nil {
		return nil, nil, err
	}
	for {
		c, err := client.New([]string{clientURL(balancer.name)}, client.WithTLS(d.Site.Cluster.TLS))
		if err != nil {
			return nil, nil, err
		}
		k := c.KeepAlive(ctx, client.LeaseID(lease.ID), client.EndWhenUnconfirmed(hangTTL*time.Second))
		select {
		case renewed := <-k.Renewed():
			if renewed.Header.MemberId == member {
				return k, c, nil
			}
		case <-k.Done():
			err = k.Err()
		}
		if err = errors.Join(err, c.Close()); err != nil {
			return nil, nil, err
		}
	}
}

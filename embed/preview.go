package embed

// This file takes the steps of a start that settle the name, the paths and the addresses, for the CLI. It differs from
// the start only in that it never waits and changes nothing.

import (
	"context"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/base/nettimeout"
	"github.com/coordd/coordd/internal/forming/memberconfig"
)

// previewLookUp is the time for which a preview waits for DNS before it guesses. DNS may be down after a disaster.
const previewLookUp = 5 * time.Second

// preview completes p.
func (c *Config) preview(ctx context.Context, p *memberconfig.Preview) {
	given, _ := c.mergeGroups() // Load has reported the error
	if c.resolved().guessesAddress() {
		given.firstGuess = hostOf(lookUpAndGuess(ctx, given.newGuesser(), previewLookUp))
	}
	r := given.resolved().anchored(p.WorkDir)
	r.InitialCluster = c.InitialCluster
	p.Config = r
	// A member with a WAL skips the discovery, but a command may be about to set that WAL aside.
	switch {
	case p.Discover && r.DiscoverySRV != "":
		p.DiscoveryErr = r.discoverSRV(ctx)
	case p.Discover && r.discovers():
		p.DiscoveryErr = r.readRegistry(ctx)
	}
}

// readRegistry sets the initial cluster to the members that have registered with the discovery service so far.
func (c *Config) readRegistry(ctx context.Context) error {
	service, err := c.Discovery.connect(zap.NewNop())
	if err != nil {
		return fmt.Errorf("--discovery-endpoints: %w", err)
	}
	defer service.Close()
	ctx, cancel := nettimeout.WithTimeout(ctx, c.Discovery.RequestTimeout)
	defer cancel()
	registered, err := service.Get(ctx, "/_etcd/registry/"+c.Discovery.Token+"/members/", client.WithPrefix())
	if err != nil {
		return fmt.Errorf("--discovery-endpoints: %w", err)
	}
	var members []string
	for _, kv := range registered.Kvs {
		members = append(members, string(kv.Value))
	}
	c.InitialCluster = strings.Join(members, ",")
	return nil
}

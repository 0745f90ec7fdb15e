// Command coordd embeds one member of coordd, and measures it.
package main

import (
	"context"

	"go.uber.org/zap"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/tests/bench/embedded/probe"
)

func main() { probe.Main(start) }

func start(ctx context.Context, s probe.Settings) (stop func() error, err error) {
	cfg := embed.NewConfig()
	cfg.Dir = s.Dir
	cfg.Logger = zap.NewNop()
	cfg.ListenClientURLs = []string{s.ClientURL}
	cfg.AdvertiseClientURLs = []string{s.ClientURL}
	cfg.ListenPeerURLs = []string{s.PeerURL}
	cfg.AdvertisePeerURLs = []string{s.PeerURL}
	node, err := embed.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	_, err = node.Client().Put(ctx, "key", "value")
	return node.Close, err
}

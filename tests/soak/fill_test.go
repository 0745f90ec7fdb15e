//go:build linux

package soak

import (
	"context"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/hosts"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
)

const (
	slotsPerRound = 4096
	slotWriters   = 256
	// maxSlots is far above the bound of a member, which is about 60,000.
	maxSlots = 200_000
)

// fillSlots writes as ever new clients, until the survivor forgets the oldest ones.
func fillSlots(t *testing.T, d *hosts.Deployment, m *monitor) {
	survivor := d.Site.Cluster.Members[0]
	target := "passthrough:///" + strings.TrimPrefix(survivor.ClientURL, "https://")
	conn := must.Get(grpc.NewClient(target, grpc.WithTransportCredentials(credentials.NewTLS(d.Site.Cluster.TLS))))(t)
	defer conn.Close()
	calls := services.NewCallsClient(conn)
	for clients := uint64(0); clients < maxSlots; {
		cluster.Eventually(t, hosts.ResumeLimit, func() error { return writeRound(t.Context(), calls, clients+1) })
		clients += slotsPerRound
		slots := m.metric(t, "coordd_write_slots")
		if slots == 0 {
			t.Fatalf("the writes have taken no slots in %s", survivor.Name)
		}
		if uint64(slots) < clients {
			d.Logf("%s has kept %d slots for %d clients", survivor.Name, slots, clients)
			return
		}
	}
	t.Fatalf("%s keeps the slots of more than %d clients", survivor.Name, maxSlots)
}

// writeRound makes one write for each of slotsPerRound clients, whose ids begin at first. It changes no key.
func writeRound(ctx context.Context, calls services.CallsClient, first uint64) error {
	ctx, cancel := context.WithTimeout(ctx, hosts.ResumeLimit)
	defer cancel()
	offer, err := calls.Begin(ctx, &coorddpb.BeginRequest{})
	if err != nil {
		return err
	}
	var writers errgroup.Group
	writers.SetLimit(slotWriters)
	for i := range uint64(slotsPerRound) {
		writers.Go(func() error {
			id := &coorddpb.WriteID{Client: first + i, Sequence: 1, Origin: offer.GetOrigin(), Since: offer.GetIndex()}
			encoded, err := id.MarshalVT()
			if err != nil {
				return err
			}
			withID := metadata.AppendToOutgoingContext(ctx, headers.Write, string(encoded))
			return errorOf(calls.DeleteRange(withID, &rpcpb.DeleteRangeRequest{Key: []byte("missing")}))
		})
	}
	return writers.Wait()
}

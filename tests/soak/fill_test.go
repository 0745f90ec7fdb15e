//go:build linux

package soak

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/secret"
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

// These are the bounds of a member's caches.
const (
	keptPasswords   = 10_000
	keptCredentials = 10_000
	keptTTLs        = 4096
)

// fillers is the number of concurrent calls that fill a cache.
const fillers = 64

// filler brings the bounded tables of the survivor to their bounds, so that their growth does not look like a leak.
type filler struct {
	t        *testing.T
	d        *hosts.Deployment
	survivor *cluster.Member
	conn     *grpc.ClientConn // to the survivor, as root
}

func newFiller(t *testing.T, d *hosts.Deployment) *filler {
	f := &filler{t: t, d: d, survivor: d.Site.Cluster.Members[0]}
	address := strings.TrimPrefix(f.survivor.ClientURL, "https://")
	secure := grpc.WithTransportCredentials(credentials.NewTLS(d.Site.Cluster.TLS))
	f.conn = must.Get(grpc.NewClient("passthrough:///"+address, secure))(t)
	t.Cleanup(func() { _ = f.conn.Close() })
	return f
}

// repeat calls add until it has succeeded n times. Each call gets a new number.
func (f *filler) repeat(what string, n int, add func(ctx context.Context, number int64) error) {
	var numbers atomic.Int64
	calls, ctx := errgroup.WithContext(f.t.Context())
	calls.SetLimit(fillers)
	for range n {
		calls.Go(func() error {
			return cluster.Poll(ctx, hosts.ResumeLimit, func() error {
				ctx, cancel := context.WithTimeout(ctx, stayLimit)
				defer cancel()
				return add(ctx, numbers.Add(1))
			})
		})
	}
	if err := calls.Wait(); err != nil {
		f.t.Fatalf("cannot fill the %s of %s: %v", what, f.survivor.Name, err)
	}
	f.d.Logf("%s has got %d %s", f.survivor.Name, n, what)
}

// fillPasswords logs in as ever new users. That fills the verified passwords and the counters of guesses.
func (f *filler) fillPasswords() {
	users := services.NewAuthClient(f.conn)
	f.repeat("passwords", keptPasswords, func(ctx context.Context, number int64) error {
		name := fmt.Sprint("filler", number)
		return errors.Join(
			errorOf(users.UserAdd(ctx, &rpcpb.AuthUserAddRequest{Name: name, Password: name})),
			errorOf(users.Authenticate(ctx, &rpcpb.AuthenticateRequest{Name: name, Password: name})),
			errorOf(users.UserDelete(ctx, &rpcpb.AuthUserDeleteRequest{Name: name})),
		)
	})
}

// fillCredentials connects with ever new certificates, until the survivor forgets some of them.
func (f *filler) fillCredentials() {
	set := must.Get(secret.Parse(must.Get(os.ReadFile(f.d.SecretFile))(f.t)))(f.t)
	claim, _ := secret.Stated(f.d.Site.Cluster.TLS.Certificates[0].Leaf)
	const issued = keptCredentials + 100
	f.repeat("credentials", issued, func(ctx context.Context, number int64) error {
		other := claim
		other.Expiry = claim.Expiry.Add(time.Duration(number) * time.Second)
		pair, err := set.Client(other)
		if err != nil {
			return err
		}
		return f.connect(ctx, pair)
	})
	cluster.Eventually(f.t, hosts.ResumeLimit, func() error {
		record, _, err := vfs.ReadState[secret.Saved](vfs.OS(), filepath.Join(f.survivor.Dir, "member", "credentials"))
		// A full record forgets a tenth.
		if n := len(record.Used); err == nil && (n < keptCredentials*9/10 || n >= issued) {
			return fmt.Errorf("%s keeps %d of %d credentials, so its bound is not %d", f.survivor.Name, n, issued, keptCredentials)
		}
		return err
	})
}

// connect opens a connection, and closes it when the survivor has accepted the certificate.
func (f *filler) connect(ctx context.Context, pair secret.Pair) error {
	certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		return err
	}
	config := f.d.Site.Cluster.TLS.Clone()
	config.Certificates = []tls.Certificate{certificate}
	config.CurvePreferences = []tls.CurveID{tls.X25519} // needs less CPU time than the default
	conn, err := grpc.NewClient(f.conn.Target(), grpc.WithTransportCredentials(credentials.NewTLS(config)))
	if err != nil {
		return err
	}
	defer conn.Close()
	return errorOf(services.NewKVClient(conn).Range(ctx, &rpcpb.RangeRequest{Key: []byte("missing"), Serializable: true}))
}

// fillTTLs takes locks with ever new leases, whose TTLs the lock service remembers.
func (f *filler) fillTTLs() {
	leases, locks := services.NewLeaseClient(f.conn), services.NewLockClient(f.conn)
	f.repeat("TTLs", keptTTLs, func(ctx context.Context, number int64) error {
		lease, err := leases.LeaseGrant(ctx, &rpcpb.LeaseGrantRequest{TTL: 60})
		if err != nil {
			return err
		}
		return errors.Join(
			errorOf(locks.Lock(ctx, &lockpb.LockRequest{Name: fmt.Append(nil, "filler", number), Lease: lease.GetID()})),
			errorOf(leases.LeaseRevoke(ctx, &rpcpb.LeaseRevokeRequest{ID: lease.GetID()})),
		)
	})
}

// fillSlots writes as ever new clients, until the survivor forgets the oldest ones.
func (f *filler) fillSlots(m *monitor) {
	t, d, survivor := f.t, f.d, f.survivor
	calls := services.NewCallsClient(f.conn)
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

package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/secret"
)

// secretFront is the TLS of a secret in front of a node. Each user has its name as its generation,
// except for the user "revoked".
type secretFront struct {
	t         *testing.T
	file, dir string
	set       *secret.Set
	network   *embed.Network
	open      sync.Map // the generation of each connection
}

func newSecretFront(t *testing.T) *secretFront {
	f := &secretFront{t: t, file: t.TempDir() + "/secret", dir: t.TempDir(), network: embed.NewNetwork()}
	var err error
	f.set, err = secret.NewSecret(f.file)
	must.OK(t, err)
	node, config := coorddtest.Start(t, 1).Node(0), &tls.Config{NextProtos: []string{"h2"}}
	server := secret.Server{Source: secret.Fixed(f.set), Port: secret.ClientPort, Hosts: []string{"front"}, Gate: new(secret.Gate)}
	server.Gate.Start(secret.Users{
		Generation: func(user string) string { return strings.TrimPrefix(user, "revoked") },
		CatchUp:    func(context.Context) error { return nil },
	})
	server.Configure(config)
	ln, err := f.network.Listen("front:2379")
	must.OK(t, err)
	t.Cleanup(func() { _ = ln.Close() })
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go f.relay(tls.Server(conn, config), node)
		}
	}()
	return f
}

func (f *secretFront) relay(conn *tls.Conn, node *embed.Node) {
	defer conn.Close()
	if conn.Handshake() != nil {
		_, _ = io.Copy(io.Discard, conn.NetConn())
		return
	}
	claim, _ := secret.Verified(conn.ConnectionState().VerifiedChains)
	f.open.Store(conn, claim.Generation)
	defer f.open.Delete(conn)
	if back, err := node.Dialer()(f.t.Context(), ""); err == nil {
		defer back.Close()
		go func() { _, _ = io.Copy(conn, back) }()
		_, _ = io.Copy(back, conn)
	}
}

func (f *secretFront) issue(set *secret.Set, generation string, validFor time.Duration) {
	old, err := secret.ReadFile(f.dir)
	must.OK(f.t, err)
	claim := secret.Claim{Kind: secret.KindUser, User: generation, Generation: generation, Expiry: time.Now().Add(validFor)}
	next, err := old.Renew(secret.FolderOrder{Claim: claim, Set: set})
	must.OK(f.t, errors.Join(err, next.Write()))
}

func (f *secretFront) connect(login client.Option, endpoints ...string) *client.Client {
	c, err := client.New(endpoints, login, client.WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return f.network.Dial(ctx, "front:2379")
	}))
	must.OK(f.t, err)
	f.t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestRefusedCredentialsNameTheCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSecretFront(t)
		refused := func(endpoint, want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			c := f.connect(client.WithCredentialsDir(f.dir), endpoint)
			defer c.Close()
			if _, err := c.Get(ctx, "k"); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("want %q, got %v", want, err)
			}
		}
		f.issue(f.set, "revoked", time.Hour)
		refused("front", "probably revoked")
		refused("alias", "--tls-san")
		f.issue(f.set, "1", -time.Hour)
		refused("front", "expired at 1999")
		both, err := secret.AddSecret(f.file)
		must.OK(t, err)
		f.issue(both, "1", time.Hour)
		refused("front", both.IDs()[1]+", which the member lacks")
		other, err := secret.Parse(secret.New())
		must.OK(t, err)
		f.issue(other, "1", time.Hour)
		refused("front", "but the server has "+f.set.String())

		_, err = f.connect(client.WithSecretFile(f.file), "alias").Get(t.Context(), "k")
		must.OK(t, err)
		for _, login := range []client.Option{client.WithSecretFile(f.file), client.WithCredentialsDir(f.dir)} {
			if f.connect(login, "front").SetEndpoints("http://front:2379") == nil {
				t.Error("a plain endpoint is accepted")
			}
		}
	})
}

func TestConnectionsMoveToRenewedCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSecretFront(t)
		f.issue(f.set, "1", time.Hour)
		c := f.connect(client.WithCredentialsDir(f.dir), "front:1", "front:2")
		w := c.Watch(t.Context(), "k", client.WithRev(1))
		defer w.Close()
		work := func(want string) {
			t.Helper()
			for range 30 {
				_, err := c.Put(t.Context(), "k", "v")
				must.OK(t, err)
				_, err = w.Next(t.Context())
				must.OK(t, err)
				time.Sleep(time.Second)
			}
			synctest.Wait()
			got := ""
			for _, generation := range f.open.Range {
				got += generation.(string)
			}
			if got != want {
				t.Fatalf("the connections have the generations %q, want %q", got, want)
			}
		}
		work("11")
		f.issue(f.set, "revoked", time.Hour)
		work("11")
		f.issue(f.set, "2", time.Hour)
		work("22")
	})
}

func TestRenewalKeepsLocksAndWaiters(t *testing.T) {
	for i := range 4 {
		endpoints, withLease := []string{"front:1", "front:2"}[:1+i%2], i < 2
		synctest.Test(t, func(t *testing.T) {
			f := newSecretFront(t)
			f.issue(f.set, "1", time.Hour)
			c, ended := f.connect(client.WithCredentialsDir(f.dir), endpoints...), make(chan error, 2)
			for range 2 {
				r := &lockpb.LockRequest{Name: []byte("l")}
				if withLease {
					l, err := services.NewLeaseClient(c.Conn()).LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 600})
					must.OK(t, err)
					r.Lease = l.ID
				}
				go func() {
					_, err := c.Lock(t.Context(), r)
					ended <- err
				}()
			}
			must.OK(t, <-ended)
			f.issue(f.set, "2", time.Hour)
			if time.Sleep(30 * time.Second); len(ended) > 0 {
				t.Fatalf("case %d: the wait has ended with the error %v", i, <-ended)
			}
			must.OK(t, c.Close())
			if <-ended == nil {
				t.Error("Close has not ended the call")
			}
		})
	}
}

func TestOutageNamesExpiredCredentials(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		f := newSecretFront(t)
		f.issue(f.set, "1", time.Minute)
		c := f.connect(client.WithCredentialsDir(f.dir), "front")
		derived := must.Get(client.NewFromConn(c.Conn()))(t)
		defer derived.Close()
		for _, watching := range []*client.Client{c, derived} {
			w := watching.Watch(t.Context(), "k", client.WithCreatedNotify())
			began(t, w)
			must.OK(t, watching.Outage())

			time.Sleep(2 * time.Minute)
			for conn := range f.open.Range { // as a member does at the expiry
				_ = conn.(*tls.Conn).NetConn().Close()
			}
			time.Sleep(10 * time.Second)
			for range 100 {
				if err := watching.Outage(); !errors.Is(err, client.ErrCredentialsExpired) {
					t.Fatalf("the outage is %v", err)
				}
				time.Sleep(time.Second)
			}

			f.issue(f.set, "1", 2*time.Minute)
			time.Sleep(time.Minute)
			must.OK(t, watching.Outage())
			must.Get(c.Put(t.Context(), "k", "v"))(t)
			next(t, w)
			w.Close()
		}
	})
}

package secret

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/transport"
)

// connect returns the errors of both ends of a new connection.
func connect(t *testing.T, server, dialer transport.Issuer) (served, dialed error) {
	t.Helper()
	s, err1 := transport.TLSOptions{Issuer: server}.Server()
	c, err2 := transport.TLSOptions{Issuer: dialer}.Client()
	rejected := make(chan error, 1)
	ln, err3 := transport.Listen(t.Context(), "https://127.0.0.1:0", transport.WithTLS(s),
		transport.WithReject(func(r transport.Rejection) { rejected <- r.Err }))
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		if conn, err := ln.Accept(); err == nil {
			rejected <- nil
			conn.Close()
		}
	}()
	raw, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	conn, dialed := c.Handshake(t.Context(), raw, "127.0.0.1")
	if dialed == nil {
		_, dialed = io.ReadAll(conn)
		conn.Close()
	}
	return <-rejected, dialed
}

// changed is an issuer with further settings.
type changed struct {
	transport.Issuer
	change func(*tls.Config)
}

func (c changed) Configure(cfg *tls.Config) {
	c.Issuer.Configure(cfg)
	c.change(cfg)
}

func ends(set *Set, port Port) (*Server, *Dialer) {
	return &Server{Source: Fixed(set), Port: port, Gate: new(Gate)}, &Dialer{Source: Fixed(set), Port: port}
}

// Holders connect if they are at most one step of a change apart. Otherwise both ends name the cause.
func TestStepsOfAChange(t *testing.T) {
	a, b := New(), New()
	steps := []*Set{parse(t, a), parse(t, a, b), parse(t, b)}
	for _, port := range []Port{PeerPort, ClientPort} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			for n := range 9 {
				server, _ := ends(steps[n/3], port)
				_, dialer := ends(steps[n%3], port)
				served, dialed := connect(t, server, changed{dialer, func(c *tls.Config) { c.MaxVersion = version }})
				want := cmp.Or(map[int]string{2: "the secrets differ", 6: "the secrets differ"}[n], "<nil>")
				if !strings.HasPrefix(fmt.Sprint(served), want) || !strings.HasPrefix(fmt.Sprint(dialed), want) {
					t.Errorf("%v, TLS %x, step %d to %d: server: %v; dialer: %v", port, version, n%3, n/3, served, dialed)
				}
			}
		}
	}
}

// A load balancer has no route for the server name of a dialer. Only commands can use --cacert.
func TestRefusedServerNameHasItsCure(t *testing.T) {
	for _, port := range []Port{PeerPort, ClientPort} {
		server, dialer := ends(parse(t, New()), port)
		_, err := connect(t, changed{server, func(c *tls.Config) { c.GetCertificate = nil }}, dialer)
		if err == nil || strings.Contains(err.Error(), "--cacert") != (port == ClientPort) {
			t.Errorf("%v: %v", port, err)
		}
	}
}

// The same certificates work with any clocks.
func TestClocks(t *testing.T) {
	server, dialer := ends(parse(t, New()), PeerPort)
	at := func(i transport.Issuer, now time.Time) changed {
		return changed{i, func(c *tls.Config) { c.Time = func() time.Time { return now } }}
	}
	clocks := []time.Time{time.Now(), time.Unix(0, 0), time.Now().AddDate(10, 0, 1), time.Now().AddDate(500, 0, 0)}
	for _, s := range clocks {
		for _, d := range clocks {
			if err := errors.Join(connect(t, at(server, s), at(dialer, d))); err != nil {
				t.Errorf("server in %d, dialer in %d: %v", s.Year(), d.Year(), err)
			}
		}
	}
}

// No issued file lets its owner answer in the place of a member.
func TestFilesPassAsNoMember(t *testing.T) {
	set, expiry := parse(t, New()), time.Now().Add(time.Hour)
	client, _ := set.Client(Claim{Kind: KindUser, User: set.String() + memberDomain, Generation: "1", Expiry: expiry})
	proxy, _ := set.proxyServer([]string{"127.0.0.1", "*.coordd.invalid"}, expiry)
	for _, pair := range []Pair{client, proxy} {
		cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
		if err != nil {
			t.Fatal(err)
		}
		for _, port := range []Port{PeerPort, ClientPort} {
			server, dialer := ends(set, port)
			impostor := changed{server, func(c *tls.Config) { c.GetCertificate, c.Certificates = nil, []tls.Certificate{cert} }}
			if _, dialed := connect(t, impostor, dialer); dialed == nil {
				t.Errorf("%v passes on %v", cert.Leaf.Subject, port)
			}
		}
	}
	if _, err := set.proxyServer([]string{"*.MEMBER.coordd.invalid."}, expiry); err == nil {
		t.Error("a proxy gets the name of members")
	}
}

func TestGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set, known, quorum := parse(t, New()), "", true
		var g Gate
		g.Start(Users{Generation: func(string) string { return known }, CatchUp: func(ctx context.Context) error {
			if !quorum {
				<-ctx.Done()
			}
			known = "1"
			return ctx.Err()
		}})
		claim := func(user, generation string) Claim {
			return Claim{Kind: KindUser, User: user, Generation: generation, Secret: set.String(), Issued: time.Now(), Expiry: never}
		}
		if g.admit(claim("a", ""), false) == nil || g.admit(claim("a", "1"), true) != nil || g.admit(claim("a", "0"), true) == nil {
			t.Error("a member that is behind must catch up, and then admit exactly the present generation")
		}
		_ = g.admit(claim("a", "1"), false)
		quorum = false
		time.Sleep(time.Minute)
		renewed := claim("a", "1")
		if g.admit(renewed, true) != nil || g.admit(renewed, false) != nil || g.admit(claim("a", "2"), true) == nil {
			t.Error("without a quorum, the known generation must count")
		}
		used, refused := g.Uses(set)
		if len(used) != 2 || used[0].ID != renewed.id() || used[0].Idle != catchUpLimit || used[0].Replaced || !used[1].Replaced {
			t.Errorf("uses: %v", used)
		}
		if len(refused) != 1 || refused[0].Refusal != "revoked" || refused[0].Idle < time.Minute {
			t.Errorf("refusals: %v", refused)
		}
		for i := range maxUses {
			_ = g.admit(claim(fmt.Sprint(i), "1"), false)
		}
		if _, kept := g.used[renewed.id()]; kept || len(g.used) > maxUses {
			t.Errorf("the gate has %d certificates; with the oldest: %t", len(g.used), kept)
		}
	})
}

func TestKeptCertificatesAreBounded(t *testing.T) {
	a := parse(t, New()).oldest().authorities[forServers]
	for i := range maxKept + 1 {
		host := fmt.Sprint("127.0.0.", i)
		if cert, err := a.own(memberSubject, host); err != nil || cert.Leaf.VerifyHostname(host) != nil || len(a.kept) > maxKept {
			t.Fatalf("%s: %v, with %d certificates", host, err, len(a.kept))
		}
	}
}

// A restarted member may find the generation in its own log, although it reaches no leader.
func TestGenerationArrivesWithoutQuorum(t *testing.T) {
	var g Gate
	known := ""
	g.Start(Users{Generation: func(string) string { return known }, CatchUp: func(context.Context) error {
		known = "1"
		return context.DeadlineExceeded
	}})
	if err := g.admit(Claim{Kind: KindUser, User: "a", Generation: "1", Expiry: never}, true); err != nil {
		t.Error(err)
	}
}

// A certificate with the wrong key is not in use.
func TestOnlyFinishedHandshakesAreUses(t *testing.T) {
	set := parse(t, New())
	server, dialer := ends(set, ClientPort)
	server.Gate.Start(Users{Generation: func(string) string { return "1" }})
	claim := Claim{Kind: KindUser, User: "a", Generation: "1"}
	right, _ := set.newest().authorities[forClients].issue(order{subject: claim.subject(), expiry: never})
	wrong, _ := set.newest().authorities[forClients].issue(order{subject: claim.subject(), expiry: never})
	wrong.PrivateKey = right.PrivateKey
	for want, cert := range []*tls.Certificate{wrong, right} {
		served, _ := connect(t, server, changed{dialer, func(c *tls.Config) {
			c.GetClientCertificate, c.Certificates = nil, []tls.Certificate{*cert}
		}})
		if uses, _ := server.Gate.Uses(set); len(uses) != want {
			t.Errorf("uses after the result %v: %v", served, uses)
		}
	}
}

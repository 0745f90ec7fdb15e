package secret

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/test/must"
)

const days = 24 * time.Hour

func anyUser() Users {
	return Users{Generation: func(user string) string { return map[bool]string{true: "1"}[user == "shop"] }, CatchUp: func(context.Context) error { return nil }}
}

// gates are the members of a cluster.
type gates struct {
	set *Set
	all [2]Gate
}

func inCluster(t *testing.T, run func(t *testing.T, c *gates)) {
	c := &gates{set: parse(t, New())}
	synctest.Test(t, func(t *testing.T) {
		for i := range c.all {
			c.all[i].Start(anyUser())
		}
		run(t, c)
	})
}

func (c *gates) issue(validFor time.Duration) Claim {
	return Claim{Kind: KindUser, User: "shop", Generation: "1", Secret: c.set.String(), Issued: time.Now(), Expiry: time.Now().Add(validFor)}
}

func (c *gates) connect(member int, claim Claim) {
	_ = c.all[member].admit(claim, true)
	_ = c.all[member].admit(claim, false)
}

// due reports whether the combined reports have credentials that are due.
func (c *gates) due() bool {
	var members []*coorddpb.MemberDescription
	for i := range c.all {
		r := &coorddpb.MemberReport{UnixMs: time.Now().UnixMilli(), Setup: new(coorddpb.Setup)}
		used, _ := c.all[i].Uses(c.set)
		for _, u := range used {
			r.Setup.Credentials = append(r.Setup.Credentials, u.Report())
		}
		members = append(members, &coorddpb.MemberDescription{Report: r})
	}
	used, _ := Reported(members)
	return slices.ContainsFunc(used, Use.Due)
}

// A service gets a new certificate each day, at one member. A job at the other keeps the first one.
func TestJobWithOldCopyStaysVisible(t *testing.T) {
	for _, period := range []int{1, 7, 30} {
		inCluster(t, func(t *testing.T, c *gates) {
			old := c.issue(365 * days)
			for day := range 360 {
				if day%period == 0 {
					c.connect(1, old)
				}
				time.Sleep(12 * time.Hour)
				c.connect(0, c.issue(365*days))
				if got := day > 330 && c.due(); got != (day >= 335) {
					t.Fatalf("job every %d days: on day %d, due is %t", period, day, got)
				}
				time.Sleep(12 * time.Hour)
			}
			time.Sleep(time.Duration(2*period) * days)
			if c.connect(0, c.issue(365*days)); c.due() {
				t.Errorf("job every %d days: due after its end", period)
			}
		})
	}
}

func TestRenewalEndsTheWarning(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gates) {
		old := c.issue(365 * days)
		time.Sleep(340 * days)
		if c.connect(0, old); !c.due() {
			t.Error("not due 25 days before the expiry")
		}
		time.Sleep(time.Second)
		c.connect(1, c.issue(365*days))
		time.Sleep(time.Second)
		_ = c.all[0].admit(old, false) // the old connection is still open
		if time.Sleep(11 * time.Second); c.due() {
			t.Error("due after the renewal")
		}
	})
}

// Two programs get new credentials at half of their lifetime, one a little later. In the end, both go away.
func TestShortLivedCredentialsAreNeverDue(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gates) {
		first := c.issue(time.Hour)
		second := first
		for minute := range 200 {
			if minute%30 == 0 {
				first = c.issue(time.Hour)
			} else if minute%30 == 5 {
				second = first
			}
			c.connect(0, first)
			c.connect(1, second)
			if time.Sleep(time.Minute); c.due() {
				t.Fatalf("due in minute %d", minute)
			}
		}
		if time.Sleep(time.Hour); c.due() {
			t.Error("due after the programs have gone")
		}
	})
}

func TestFullRecordKeepsWhatIsInUse(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gates) {
		job := c.issue(365 * days)
		for i := range maxUses + 1 {
			time.Sleep(time.Second)
			if c.connect(0, c.issue(time.Hour)); i == 1 {
				c.connect(0, job)
			}
		}
		if _, kept := c.all[0].used[job.id()]; !kept || len(c.all[0].used) > maxUses {
			t.Errorf("%d certificates; with that of the job: %t", len(c.all[0].used), kept)
		}
	})
}

// A monthly job is idle, while more short-lived users connect than a record holds.
func TestDeadCredentialsDisplaceNoLiveOnes(t *testing.T) {
	for _, kind := range []string{"expired", "revoked"} {
		inCluster(t, func(t *testing.T, c *gates) {
			g, running := &c.all[0], ""
			g.Start(Users{Generation: func(user string) string {
				if strings.HasPrefix(user, "revoked") && user != running {
					return ""
				}
				return "1"
			}})
			job := c.issue(365 * days)
			c.connect(0, job)
			for i := range maxUses + 1 {
				run := c.issue(365 * days)
				if kind == "expired" {
					run = c.issue(time.Second)
				}
				running = fmt.Sprint(kind, i)
				run.User = running
				c.connect(0, run)
				time.Sleep(2 * time.Second)
			}
			running = ""
			if used, _ := g.Uses(c.set); len(used) == 0 || used[0].ID != job.id() {
				t.Errorf("%s credentials have displaced the job", kind)
			}
		})
	}
}

func TestRefusalsNameTheirUser(t *testing.T) {
	set, other := parse(t, New()), parse(t, New())
	real, foreign, past := set.newest().authorities[forClients], other.newest().authorities[forClients], time.Now().Add(-time.Hour)
	name := *real.cert
	name.PublicKey = foreign.key.Public()
	forged := &authority{cert: &name, key: foreign.key}
	for i, c := range []struct {
		by               *authority
		user, generation string
		expiry           time.Time
		want             string
	}{
		{real, "shop", "1", past, "1 [expired]"},
		{real, "shop", "0", never, "0 [revoked]"},
		{real, "gone", "1", past, "0 [revoked]"},
		{foreign, "shop", "1", never, "0 [unknown secret]"},
		{foreign, "shop", "guess", never, "0 []"},
		{foreign, "\x1b[2J", "1", never, "0 []"},
		{forged, "shop", "1", past, "0 []"},
		{forged, "\x1b[2J", "1", past, "0 []"},
	} {
		server, dialer := ends(set, ClientPort)
		server.Gate.Start(anyUser())
		cert := must.Get(c.by.issue(order{subject: Claim{Kind: KindUser, User: c.user, Generation: c.generation}.subject(), expiry: c.expiry}))(t)
		served, _ := connect(t, server, changed{dialer, func(c *tls.Config) {
			c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
		}})
		if text := fmt.Sprint(served); !strings.Contains(text, fmt.Sprintf("%q", c.user)) || strings.Contains(text, "\x1b") {
			t.Errorf("case %d: the reason is %q", i, text)
		}
		var reasons []string
		used, refused := server.Gate.Uses(set)
		for _, r := range refused {
			reasons = append(reasons, r.Refusal)
		}
		if got := fmt.Sprint(len(used), " ", reasons); got != c.want {
			t.Errorf("case %d: uses and refusals are %s, want %s", i, got, c.want)
		}
	}
}

func TestCBCOnlyOnRequest(t *testing.T) {
	cbc, gcm := []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA}, []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}
	for _, port := range []Port{ClientPort, PeerPort} {
		for i, c := range []struct {
			flag, offer []uint16
			works       bool
		}{{nil, cbc, false}, {nil, gcm, true}, {cbc, cbc, true}} {
			server, dialer := ends(parse(t, New()), port)
			served, _ := connect(t, withSuites{server, c.flag}, changed{dialer, func(cfg *tls.Config) { cfg.MaxVersion, cfg.CipherSuites = tls.VersionTLS12, c.offer }})
			if (served == nil) != c.works {
				t.Errorf("%v, case %d: %v", port, i, served)
			}
		}
	}
}

// withSuites is a server with --cipher-suites.
type withSuites struct {
	*Server
	suites []uint16
}

func (w withSuites) Configure(cfg *tls.Config) {
	cfg.CipherSuites = w.suites
	w.Server.Configure(cfg)
}

func TestForgottenProgramStaysVisibleAfterARotation(t *testing.T) {
	next := parse(t, New())
	inCluster(t, func(t *testing.T, c *gates) {
		check := func(want int) {
			t.Helper()
			setup := new(coorddpb.Setup)
			for _, u := range c.all[0].LockedOut(c.set) {
				setup.RefusedCredentials = append(setup.RefusedCredentials, u.Report())
			}
			used, _ := c.all[1].Uses(c.set)
			for _, u := range used {
				setup.Credentials = append(setup.Credentials, u.Report())
			}
			members := []*coorddpb.MemberDescription{{Report: &coorddpb.MemberReport{Setup: setup}}}
			_, refused := Reported(members)
			if got := ReportedLockedOut(members); len(got) != want || len(refused) > 0 {
				t.Errorf("got %v and the refusals %v, want %d and none", got, refused, want)
			}
		}
		c.connect(0, c.issue(365*days))
		check(0)
		c.set = next
		check(1)
		c.connect(1, c.issue(365*days))
		check(0)
	})
}

func TestUseInTheFutureReplacesNoCredentialsInUse(t *testing.T) {
	const now = 1000 * day
	renewed := Use{ID: ID{"shop", "new", now - hour, now + 365*day}, First: now + 3*day, Opened: now + 3*day, Last: now + 3*day}
	for name, c := range map[string]struct {
		idle     int64
		replaced bool
	}{
		"connected":         {0, false},
		"idle for a minute": {minute, false},
		"idle for two days": {2 * day, true},
	} {
		old := Use{ID: ID{"shop", "old", now - 9*day, now + 356*day}, First: now - 9*day, Opened: now - c.idle, Last: now - c.idle}
		if got := judge([]Use{old, renewed}, now)[0]; got.Secret != "old" || got.Replaced != c.replaced {
			t.Errorf("%s: got %+v, want the old credentials with Replaced = %v", name, got, c.replaced)
		}
	}
}

package ownaddr

import (
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/member"
)

// at returns a member for the host of its peer URL, which may be followed by that of its client URL.
func at(hosts string) *member.Member {
	peer, client, _ := strings.Cut(hosts, " ")
	return &member.Member{PeerURLs: urls(peer, "1"), ClientURLs: urls(client, "2")}
}

func TestFollower(t *testing.T) {
	testenv.SkipLong(t)
	const (
		front, otherFront = "10.0.0.1 10.0.0.1", "10.0.0.2 10.0.0.2"
		back, otherBack   = "10.1.0.1 10.1.0.1", "10.1.0.2 10.1.0.2"
		mixed             = "10.1.0.1 10.0.0.1"
		newDefault        = "eth0 10.0.0.1/24, eth1 10.1.0.1/24 default"
		minute            = time.Minute
	)
	type phase struct {
		machine string
		reach   Reach
		lasts   time.Duration
		want    string // the stored hosts afterwards
	}
	for name, x := range map[string]struct {
		listed, stored, other string
		phases                []phase
	}{
		"works outside the listed network": {"me other", front, otherFront, []phase{
			{twoNetworks, Unanswered, time.Hour, front},
			{twoNetworks, Unreached, doubtTime / 2, front},
			{twoNetworks, Reached, minute, front},
			{twoNetworks, Unreached, time.Hour, front},
		}},
		"reached only at its guess": {"me other", front, otherFront, []phase{
			{twoNetworks, Unreached, doubtTime * 3 / 2, mixed},
			{twoNetworks, Reached, minute, back},
			{twoNetworks, Unreached, time.Hour, back},
		}},
		"behind a firewall": {"me other", front, otherFront, []phase{
			{twoNetworks, Unreached, minute, front},
			{twoNetworks, Unreached, doubtTime, front},
			{twoNetworks, Unreached, time.Hour, front},
		}},
		"long outage": {"me other", back, otherBack, []phase{
			{twoNetworks, Reached, minute, back},
			{frontOnly, Unanswered, time.Hour, back},
			{twoNetworks, Reached, minute, back},
		}},
		"long outage for clients": {"me other", mixed, "10.1.0.2 10.0.0.2", []phase{
			{"eth1 10.1.0.1/24", Reached, time.Hour, back},
			{twoNetworks, Reached, minute, mixed},
		}},
		"floating address arrives": {"10.1.0.9", back, otherBack, []phase{{twoNetworks + ", eth1 10.1.0.9/32", Reached, time.Hour, back}}},
		"no alternative":           {"me other", back, otherBack, []phase{{twoNetworks, Unreached, minute, back}}},
		"temporary":                {"", "fd00::abcd fd00::abcd", "fd00::2 fd00::2", []phase{{withPrivacy, Reached, minute, "fd00::1 fd00::1"}}},
		"network for clients":      {"me other", mixed, "10.1.0.2 10.0.0.2", []phase{{twoNetworks, Reached, time.Hour, mixed}}},
		"equal client URLs":        {"me other", mixed, "10.1.0.2 10.0.0.1", []phase{{twoNetworks, Reached, minute, back}}},
		"stray client URL":         {"me other", mixed, otherBack, []phase{{twoNetworks, Reached, minute, back}}},
		"boots": {"me other", back, otherBack, []phase{
			{docker, Unanswered, minute, back},
			{frontOnly, Reached, minute, front},
			{twoNetworks, Reached, minute, back},
		}},
		"has moved for good": {"me other", back, otherBack, []phase{
			{frontOnly, Reached, settleTime + minute, front},
			{twoNetworks, Reached, minute, "10.0.0.1 10.1.0.1"},
		}},
		"alone, new route": {"", front, "", []phase{{newDefault, 0, minute, front}}},
		"alone, grows":     {"me other", front, "", []phase{{twoNetworks, 0, minute, mixed}}},
		"alone, at bridge": {"", "172.17.0.1 172.17.0.1", "", []phase{{docker + "," + frontOnly, 0, minute, front}}},
		"alone, first boot": {"", "localhost", "", []phase{
			{"eth1 10.1.0.1/24", 0, minute, back},
			{twoNetworks, 0, minute, front},
			{newDefault, 0, minute, front},
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			present := x.phases[0].machine
			g := guesser(&present, x.listed)
			g.LookUp(t.Context())
			self := at(x.stored)
			var others []*member.Member
			if x.other != "" {
				others = append(others, at(x.other))
			}
			f := g.Follow(self)
			for i, p := range x.phases {
				present = p.machine
				for range p.lasts / time.Second {
					c := f.Choose(self.PeerURLs, others)
					if c.Test {
						f.Tested(p.reach)
					}
					time.Sleep(time.Second)
					if p.reach == Unanswered { // there is no quorum
						continue
					}
					// A member keeps stored URLs at which it reaches itself, and never stores localhost.
					lost := !g.Machine().Has(g.Peer.within(self.PeerURLs)) && len(addressesIn(c.Peer)) > 0
					if lost || c.Replaces(self.PeerURLs) {
						self.PeerURLs = c.Peer
					}
					self.ClientURLs = c.Client
				}
				if want := at(p.want); !slices.Equal(self.PeerURLs, want.PeerURLs) || !slices.Equal(self.ClientURLs, want.ClientURLs) {
					t.Errorf("%s, phase %d: stored %v %v, want %s", name, i, self.PeerURLs, self.ClientURLs, p.want)
				}
			}
		})
	}
}

// A new member has its peer URL in the settings, and guesses only its client URL.
func TestClientsOnDefaultRoute(t *testing.T) {
	for name, x := range map[string]struct{ other, want string }{
		"first member":                  {"10.1.0.2", "10.0.0.1"},
		"others serve there":            {"10.1.0.2 10.0.0.2", "10.0.0.1"},
		"others serve elsewhere":        {"10.1.0.2 10.1.0.2", "10.1.0.1"},
		"each machine has that address": {"10.1.0.2 10.0.0.1", "10.1.0.1"},
	} {
		self := at("10.1.0.1")
		g := guesser(new(twoNetworks), "10.1.0.1 10.1.0.2")
		g.Peer, g.ClientsOnDefaultRoute = URLs{All: self.PeerURLs}, true
		c := g.Follow(self).Choose(self.PeerURLs, []*member.Member{at(x.other)})
		if !slices.Equal(c.Client, urls(x.want, "2")) || !slices.Equal(c.Peer, self.PeerURLs) {
			t.Errorf("%s: got %+v, want %s", name, c, x.want)
		}
	}
}

// certificate returns a URLs.Certificate for a list of addresses.
func certificate(hosts string) func() *x509.Certificate {
	c := new(x509.Certificate)
	for host := range strings.FieldsSeq(hosts) {
		c.IPAddresses = append(c.IPAddresses, net.ParseIP(host))
	}
	return func() *x509.Certificate { return c }
}

// The settings and the other member suggest 10.1.0.1, and no member reaches this one.
func TestCertifiedAddressesComeFirst(t *testing.T) {
	for name, x := range map[string]struct{ peer, client, stored, want string }{
		"only names":          {"", "", "", "10.1.0.1 10.1.0.1"},
		"both networks":       {"10.0.0.1 10.1.0.1", "10.0.0.1 10.1.0.1", "", "10.1.0.1 10.1.0.1"},
		"default route":       {"10.0.0.1", "10.0.0.1", "", "10.0.0.1 10.0.0.1"},
		"network for clients": {"10.1.0.1", "10.0.0.1", "", "10.1.0.1 10.0.0.1"},
		"floating address":    {"10.2.0.1", "10.2.0.1", "", "10.1.0.1 10.1.0.1"},
		"stored address":      {"10.2.0.1", "10.2.0.1", "10.2.0.1 10.2.0.1", "10.2.0.1 10.2.0.1"},
		"stored for clients":  {"10.1.0.1", "10.2.0.1", "10.1.0.1 10.2.0.1", "10.1.0.1 10.2.0.1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := guesser(new(twoNetworks+", eth2 10.2.0.1/24"), "10.1.0.1 10.1.0.3")
			g.Peer.Certificate, g.Client.Certificate = certificate(x.peer), certificate(x.client)
			self, other, want := at(x.stored), at("10.1.0.2 10.1.0.2"), at(x.want)
			if x.stored == "" {
				self.PeerURLs = g.Peer.At(g.GuessFor(other.PeerURLs, nil))
			}
			f := g.Follow(self)
			for range 5 {
				c := f.Choose(self.PeerURLs, []*member.Member{other})
				if !slices.Equal(c.Peer, want.PeerURLs) || !slices.Equal(c.Client, want.ClientURLs) {
					t.Fatalf("%s: got %v %v, want %s", name, c.Peer, c.Client, x.want)
				}
				if c.Test {
					f.Tested(Unreached)
				}
				time.Sleep(doubtTime)
			}
		})
	}
}

// If all stored addresses are wrong, the members need each other's guesses to get a quorum.
func TestIsolatedMemberTellsItsGuess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		self := at("10.0.0.1 10.0.0.1")
		f := guesser(new(twoNetworks), "10.1.0.2").Follow(self)
		f.Tested(Unanswered)
		time.Sleep(doubtTime)
		f.Tested(Unanswered)
		c := f.Choose(self.PeerURLs, []*member.Member{at("10.0.0.2")})
		if !slices.Equal(c.Peer, urls("10.1.0.1", "1")) || c.Replaces(self.PeerURLs) {
			t.Errorf("got %+v", c)
		}
	})
}

// A member that has lost its address regains its quorum when the address is back. It must not store its interim guess then.
func TestInterimGuessEndsWithOutage(t *testing.T) {
	present := twoNetworks
	self, others := at("10.1.0.1 10.1.0.1"), []*member.Member{at("10.1.0.2 10.1.0.2")}
	f := guesser(&present, "10.1.0.2").Follow(self)
	present = frontOnly
	interim := f.Choose(self.PeerURLs, others)
	if !interim.Current(machine(frontOnly)) || interim.Current(machine(twoNetworks)) {
		t.Errorf("%+v must hold only during the outage", interim)
	}
	present = twoNetworks
	if c := f.Choose(self.PeerURLs, others); !c.Current(machine(present)) || !c.Replaces(interim.Peer) {
		t.Errorf("%+v must replace the interim guess", c)
	}
}

// Long after a move, an operator stores the former address with MemberUpdate.
func TestOperatorUndoesMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		present := twoNetworks
		self, others := at("10.1.0.1 10.1.0.1"), []*member.Member{at("10.1.0.2 10.1.0.2")}
		f := guesser(&present, "10.1.0.2").Follow(self)
		present = frontOnly
		moved := f.Choose(self.PeerURLs, others)
		time.Sleep(settleTime)
		f.Choose(moved.Peer, others)
		present = twoNetworks
		if c := f.Choose(self.PeerURLs, others); c.Replaces(self.PeerURLs) {
			t.Errorf("%+v overrides the operator", c)
		}
	})
}

func TestFormerAddressesAreLimited(t *testing.T) {
	var present string
	f := guesser(&present, "").Follow(nil)
	for i := range 2 * maxLeft {
		present = fmt.Sprintf("eth0 10.0.%d.1/24", i)
		f.Choose(nil, nil)
	}
	if len(f.left) != maxLeft {
		t.Errorf("remembers %v", f.left)
	}
}

package manual

import (
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// One of the first results must be the wanted text, or a part of it. The names go through the redirects, so the table
// stays valid when a section is moved or renamed.
func TestSearchFindsWhatPeopleType(t *testing.T) {
	const firstResults = 4
	for _, c := range []struct{ typed, want string }{
		{"change IP", "members#change-an-address"},
		{"changing the IP address", "members#change-an-address"},
		{"RTO", "faq#how-long-does-a-restore-take"},
		{"RPO", "faq#how-much-data-can-i-lose"},
		{"mac", "faq#does-coordd-run-on-macos-or-windows"},
		{"unit test lock", "go#unit-tests"},
		{"mock", "go#unit-tests"},
		{"integration tests", "go#unit-tests"},
		{"defrag", "faq#do-i-need-to-defragment"},
		{"increase quota", "recovery#out-of-space"},
		{"rollback to etcd", "migration#return-to-etcd"},
		{"etcd compatibility", "differences"},
		{"unsupported flags", "differences"},
		{"cluster TLS setup", "tls"},
		{"max value size", "guarantees#limits-of-a-cluster"},
		{"lease leader change", "lock-api#when-a-lease-expires"},
		{"scale up", "members#add-a-member"},
		{"How do I add a node?", "members#add-a-member"},
		{"scale down", "members#remove-a-member"},
		{"dead node", "members#replace-a-member"},
		{"GC pause", "locks#fencing"},
		{"uninstall", "faq#how-do-i-uninstall-coordd"},
		{"load balancer", "clients#load-balancers"},
		{"snapshot restore", "restore#restore-a-cluster"},
		{"how many nodes", "concepts#quorum"},
		{"disk full", "recovery#out-of-space"},
		{"disaster recovery", "recovery#rebuild-the-cluster"},
		{"two of three machines lost", "recovery#lost-quorum"},
		{"deleted prefix by mistake", "undo#undo-a-mistake"},
		{"accidental delete", "undo#undo-a-mistake"},
		{"stolen credentials", "secret#revoke-leaked-credentials"},
		{"cert rotation", "tls#rotate-certificates"},
		{"forgot root password", "rbac#if-roots-password-is-lost"},
		{"rollback", "upgrade#go-back"},
		{"web UI", "commands#console"},
		{"exactly once", "clients#with-an-idempotency-key"},
		{"CAS", "recipes#compare-and-swap-and-watch-in-go"},
		{"compare-and-swap", "recipes#compare-and-swap-and-watch-in-go"},
		{"quick start", "quickstart"},
		{"leader election", "leader-election"},
		{"distributed lock", "locks"},
		{"service discovery", "service-discovery"},
		{"high availability", "failover"},
		{"point-in-time", "restore"},
		{"PITR", "restore"},
		{"mTLS", "tls"},
		{"RBAC", "rbac"},
		{"ACL", "rbac"},
		{"throughput", "performance"},
		{"latency", "performance"},
		{"troubleshooting", "troubleshooting"},
	} {
		want := must.Get(Read(c.want))(t)
		isWanted := func(e Entry) bool {
			return strings.Contains(want, must.Get(Read(e.Name))(t))
		}
		found := Search(strings.Fields(c.typed))
		found = found[:min(len(found), firstResults)]
		if !slices.ContainsFunc(found, isWanted) {
			t.Errorf("%q does not lead to %s, but to %v", c.typed, c.want, found)
		}
	}
}

func TestSynonymsLeadToTermsOfTheManual(t *testing.T) {
	for _, s := range synonyms {
		if len(search([]query{newQuery(s.term)})) == 0 {
			t.Errorf("no section has the term %q", s.term)
		}
	}
}

func TestContentsListEachPageOnce(t *testing.T) {
	listed := map[string]bool{}
	for _, g := range Contents() {
		for _, p := range g.Pages {
			if listed[p.Name] {
				t.Errorf("the table in README.md has %s twice: remove one link, or point it to a section", p.Name)
			}
			listed[p.Name] = true
		}
	}
}

func TestWordsMatch(t *testing.T) {
	for _, c := range []struct {
		typed, text string
		want        bool
	}{
		{"auth", "Authentication", true},
		{"mac", "machine", false},
		{"key", "keys", true},
		{"changing", "changed", true},
		{"addresses", "address", true},
		{"CAS", "rare cases", false},
		{"the", "the", false},
	} {
		if got := newQuery(c.typed).in(stems(c.text)) > 0; got != c.want {
			t.Errorf("%q in %q: got %v", c.typed, c.text, got)
		}
	}
}

func TestVariantsAreLimited(t *testing.T) {
	if got := len(newQuery("node ip mac k8s ram ssl acl mutex").variants()); got != mostVariants {
		t.Errorf("got %d variants, want %d", got, mostVariants)
	}
}

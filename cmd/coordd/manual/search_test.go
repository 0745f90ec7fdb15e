package manual

import (
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// One of the first results must be the wanted text, or a part of it. If it is not, put the term into the page.
func TestSearchFindsTheTermsOfTheTrade(t *testing.T) {
	testenv.SkipLong(t)
	const firstResults = 3
	for _, c := range []struct{ typed, want string }{
		{"quick start", "quickstart"},
		{"compare-and-swap", "recipes#compare-and-swap-and-watch-in-go"},
		{"leader election", "locks#leader-election"},
		{"distributed lock", "locks"},
		{"service discovery", "services#service-discovery"},
		{"consul-template", "services#coming-from-consul"},
		{"environment variables", "services#environment-variables"},
		{"high availability", "members"},
		{"point-in-time recovery", "recovery#restore-a-cluster"},
		{"PITR", "recovery#restore-a-cluster"},
		{"mTLS", "tls"},
		{"RBAC", "rbac"},
		{"ACL", "rbac"},
		{"throughput", "performance"},
		{"latency", "performance"},
		{"troubleshooting", "troubleshooting"},
		{"change address", "members#change-an-address"},
		{"RTO", "faq#how-long-does-a-restore-take"},
		{"RPO", "faq#how-much-data-can-i-lose"},
		{"macOS", "faq#does-coordd-run-on-macos-or-windows"},
		{"unit test", "go#unit-tests"},
		{"defrag", "faq#do-i-need-to-defragment"},
		{"add member", "members#add-a-member"},
		{"scale up", "members#add-a-member"},
		{"scale down", "members#remove-a-member"},
		{"replace member", "members#replace-a-member"},
		{"fencing", "locks#fencing"},
		{"uninstall", "faq#how-do-i-uninstall-coordd"},
		{"load balancer", "clients#load-balancers"},
		{"out of space", "recovery#out-of-space"},
		{"disaster recovery", "recovery"},
		{"lost quorum", "recovery#lost-quorum"},
		{"rotate cert", "tls#rotate-certificates"},
		{"root password", "rbac#if-roots-password-is-lost"},
		{"web UI", "commands#console"},
		{"idempotency", "clients#with-an-idempotency-key"},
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
		{"KEY lease", "the leases of keys", true},
		{"key lease", "keys", false},
		{"compare-and-swap", "swap and compare", true},
		{"arm", "alarm", false},
	} {
		if got := hasAll(c.text, wordsOf(c.typed)); got != c.want {
			t.Errorf("%q in %q: got %v", c.typed, c.text, got)
		}
	}
}

func TestHeadingsComeFirst(t *testing.T) {
	var inHeading []bool
	for _, e := range Search([]string{"quorum"}) {
		inHeading = append(inHeading, hasAll(e.Title, []string{"quorum"}))
	}
	if !slices.Equal(slices.Compact(inHeading), []bool{true, false}) {
		t.Errorf("got %v", Search([]string{"quorum"}))
	}
}

func TestSearchWithoutWordsFindsNothing(t *testing.T) {
	if found := Search([]string{"(", ""}); len(found) > 0 {
		t.Errorf("got %v", found)
	}
}

package doctor

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/protocol/errtext"
	"github.com/coordd/coordd/recovery/order"
)

const (
	givenOrder = "on=m1/seen=50/cluster=00000000000000ab"
	oldOrder   = "on=m1/seen=9/cluster=0000000000000011"
)

// intoContainers makes each member that answers the process 7 of a container.
func intoContainers(d *described) *described {
	if d.Origin == 0 {
		d.Origin = ownOrigin
	}
	for _, m := range d.Members {
		if m.Report == nil {
			continue
		}
		m.Report.ContainerPid = 7
		if m.Report.Position == nil {
			m.Report.Position = at(100, 2, 100)
		}
	}
	return d
}

func waitWithOrder(m *coorddpb.MemberDescription, text string) {
	reason := errtext.OrderWaits + " (for 2 min): m1 must rebuild the cluster first. Start it"
	m.Report, m.Waiting = nil, &coorddpb.Waiting{Reason: reason, Order: text}
}

// findingOf returns the first finding of a check, or the zero value.
func findingOf(check string, answers ...Answer) Finding {
	found := Examine(answers, nil)
	if i := slices.IndexFunc(found, func(f Finding) bool { return f.Check == check }); i >= 0 {
		return found[i]
	}
	return Finding{}
}

func TestOrderAfterLostQuorum(t *testing.T) {
	for name, c := range map[string]struct {
		change       func(d *described)
		order, first string
	}{
		"equal data": {func(*described) {}, givenOrder, "coordd rebuild --from-pid 7 --dry-run"},
		"newest member and highest revision": {func(d *described) {
			d.Members[1].Report.Position = at(101, 2, 100)
			d.Members[2].Report.Samples[2].Revision = 57
		}, "on=m2/seen=57/cluster=00000000000000ab", "container of m2"},
		"without the role root": {func(d *described) { d.Members[0].Report.Setup = nil }, givenOrder, "--from-pid 7"},
		"encrypted archive": {func(d *described) {
			d.Members[0].Report.Backups.Archive = &coorddpb.Archive{Location: "/a", Url: "/a", End: at(120, 0, 0), Recipients: 1}
		}, givenOrder, "m1 needs --backup-identity-file"},
		"default name": {func(d *described) { d.Members[0].Member.Name = "default" }, "", "the order that it prints"},
		"pod that is no container": {func(d *described) {
			d.Members[0].Member.PeerURLs = []string{"http://m1.store.svc:2380"}
			d.Members[0].Report.ContainerPid = 0
		}, "", "coordd rebuild --data-dir /m1"},
		"a member has the order": {func(d *described) { waitWithOrder(d.Members[3], givenOrder) },
			"", "ALL other members with the same order, `" + givenOrder + "`"},
		"a member has a forgotten order": {func(d *described) { waitWithOrder(d.Members[3], oldOrder) },
			givenOrder, "fix why m4 must wait"},
	} {
		d := intoContainers(survivors())
		c.change(d)
		f := findingOf("quorum-lost", Answer{Description: d})
		if f.Order != c.order || !strings.Contains(fmt.Sprint(f.FirstSteps()), c.first) {
			t.Errorf("%s: got the order %q and %v, want %q and %q", name, f.Order, f.FirstSteps(), c.order, c.first)
		}
		if f.Order != "" && !strings.HasPrefix(f.Next[0].Text, "If nobody has rebuilt the cluster elsewhere, start ") {
			t.Errorf("%s: the safe steps do not come first: %v", name, f.Next[0])
		}
	}
}

// No example may lead to a command that needs a stopped member, and each order must be valid.
func TestStepsWorkInContainers(t *testing.T) {
	examples := AllAnswers(t)
	for _, kind := range []advice.Kind{
		advice.Quarantined, advice.QuarantinedEmpty, advice.QuarantinedForSeparate,
		advice.QuarantinedForSuccessor, advice.QuarantinedForNoted, advice.QuarantinedForPredecessor,
		advice.QuarantinedForGivenUp, advice.Split, advice.SplitByNoted, advice.SplitByNamesake,
	} {
		for _, other := range []uint64{0, ownOrigin, 0xcd} {
			d := healthy(3)
			r, conflict := d.Members[1].Report, &coorddpb.Conflict{Kind: string(kind), OtherOrigin: other}
			if strings.HasPrefix(string(kind), "split") {
				r.Split, r.SplitConflict = "two", conflict
			} else {
				r.Aside, r.AsideConflict = "another", conflict
			}
			examples = append(examples, []Answer{{Description: d}})
		}
	}
	offline := regexp.MustCompile("coordd (rebuild|rejoin)[^`]*")
	quotedOrder := regexp.MustCompile("`(on=[^`]*)`")
	orders := 0
	for _, answers := range append(examples, []Answer{{Description: survivors()}}) {
		for _, a := range answers {
			if a.Description != nil {
				intoContainers(a.Description)
			}
		}
		for _, f := range Examine(answers, nil) {
			for _, s := range f.Next {
				text := s.Text + "`" + s.Command
				// One step only tells what has happened, and others name the command before its replacement.
				explained := strings.Contains(text, "In a container") || strings.Contains(text, "started without `")
				for _, command := range offline.FindAllString(text, -1) {
					if !strings.Contains(command, "--from-pid") && !explained && !strings.Contains(text, "--from-pid") {
						t.Errorf("%s needs a stopped member: %v", f.Check, s)
					}
				}
				for _, quoted := range quotedOrder.FindAllStringSubmatch(text, -1) {
					orders++
					if _, err := order.Parse(quoted[1]); err != nil {
						t.Errorf("%s: %v", f.Check, err)
					}
				}
			}
		}
	}
	if orders == 0 {
		t.Error("no step has an order")
	}
}

func TestOrdersOfQuarantinedMember(t *testing.T) {
	for _, c := range []struct {
		kind  advice.Kind
		other uint64
		want  string
	}{
		{advice.QuarantinedForSuccessor, 0xcd, "restart m2 with the order `on=-/seen=0/cluster=00000000000000ab`"},
		{advice.QuarantinedForSuccessor, ownOrigin, "give m2 an empty volume"},
		// A look at the keys must not stop the other cluster.
		{advice.QuarantinedForSeparate, 0xcd, "`on=-/seen=9007199254740991/cluster=00000000000000ab`"},
		{advice.QuarantinedForGivenUp, 0xcd, "its members with the order `on=-/seen=0/cluster=00000000000000cd`"},
	} {
		d := intoContainers(healthy(3))
		d.Members[1].Report.Aside = "another"
		d.Members[1].Report.AsideConflict = &coorddpb.Conflict{Kind: string(c.kind), OtherOrigin: c.other}
		if got := fmt.Sprint(first(findingOf("stands-aside", Answer{Description: d}).Next)); !strings.Contains(got, c.want) {
			t.Errorf("%s beside %x: got %s, want %q", c.kind, c.other, got, c.want)
		}
	}
}

func TestMemberWaitsWithOrder(t *testing.T) {
	for text, want := range map[string]string{givenOrder: "restart m3 without it", oldOrder: followReason} {
		d := intoContainers(healthy(3))
		waitWithOrder(d.Members[2], text)
		f := findingOf("member-waits", Answer{Description: d})
		if !strings.Contains(f.Seen, "m1 must rebuild") || !strings.Contains(fmt.Sprint(first(f.Next)), want) {
			t.Errorf("%s: got %+v, want %q", text, f, want)
		}
	}
}

func TestOrderLeft(t *testing.T) {
	rebuilt := func() *described {
		d := intoContainers(healthy(3))
		for _, m := range d.Members[:2] {
			m.Report.Setup.Order = oldOrder
			m.Report.Rebuild = &coorddpb.Rebuild{Origin: 0x11, ExpectedVoters: 3}
		}
		return d
	}
	if f := findingOf("order-left", Answer{Description: rebuilt()}); !strings.HasPrefix(f.Seen, "m1 and m2 still have") {
		t.Errorf("after the rebuild: %+v", f)
	}
	later := strings.Replace(oldOrder, "/cluster=", "/keep-leases/cluster=", 1)
	for want, orders := range map[string][2]string{
		"was carried out at":   {oldOrder, oldOrder},
		"WITHOUT that order":   {later, later},
		"differs between them": {oldOrder, later},
		"for another cluster":  {"on=m1/seen=1/cluster=0000000000000099", "on=m1/seen=1/cluster=0000000000000099"},
	} {
		d := rebuilt()
		for i, text := range orders {
			d.Members[i].Report.Setup.Order = text
			d.Members[i].Report.Rebuild.Order = oldOrder
		}
		if f := findingOf("order-left", Answer{Description: d}); !strings.Contains(f.Seen, want) {
			t.Errorf("got %q, want %q", f.Seen, want)
		}
	}
	unfinished, waiting := rebuilt(), rebuilt()
	unfinished.Members[0].Report.Rebuild.Unfinished = true
	waitWithOrder(waiting.Members[2], oldOrder)
	refusal := Answer{Endpoint: "replica", Err: errors.New(errs.NotReady + errtext.OrderWaits + ": it cannot rejoin yet")}
	for i, answers := range [][]Answer{
		{{Description: unfinished}}, {{Description: waiting}}, {{Description: rebuilt()}, refusal},
	} {
		if f := findingOf("order-left", answers...); f.Check != "" {
			t.Errorf("%d: a member still needs the order, but got %+v", i, f)
		}
	}

	for origin, want := range map[uint64]string{0x11: oldOrder, 0x22: "on=-/seen=0/cluster=0000000000000022"} {
		unfinished.Members[0].Report.Rebuild.Origin = origin
		if f := findingOf("rebuild-unfinished", Answer{Description: unfinished}); !strings.Contains(f.Next[0].Text, want) {
			t.Errorf("after a rebuild from %x: got %v, want %s", origin, f.Next[0], want)
		}
	}
}

func TestAutomaticRestore(t *testing.T) {
	for age, reported := range map[time.Duration]bool{time.Minute: true, restoreReported + time.Minute: false} {
		d := healthy(3)
		state := time.UnixMilli(now).Add(-age - time.Hour)
		d.Members[1].Report.AutomaticRestore = &coorddpb.AutomaticRestore{
			UnixMs: now - age.Milliseconds(), StateUnixMs: state.UnixMilli(), Position: "P",
		}
		f, s := findingOf("cluster-restored", Answer{Description: d}), Summarize(d)
		if strings.Contains(f.Seen, state.Format(time.DateTime)) != reported || (s.Restore != nil) != reported ||
			s.Condition != Healthy {
			t.Errorf("after %v: got %+v and %+v", age, f, s)
		}
	}
}

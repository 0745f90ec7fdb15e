package local

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
)

func pair(key string, version, revision int64) *kvpb.KeyValue {
	return &kvpb.KeyValue{Key: []byte(key), Version: version, ModRevision: revision}
}

func TestChecks(t *testing.T) {
	read := func(unanswered int, pairs ...*kvpb.KeyValue) func(*ledger) {
		return func(l *ledger) {
			for range unanswered {
				l.send("a")
			}
			l.read("m2", l.promised(), pairs)
		}
	}
	// The third write has no answer but takes effect, and the fourth one is acknowledged.
	fourWrites := func(version int64) func(*ledger) {
		return func(l *ledger) {
			l.acknowledge("a", 3)
			read(2, pair("a", version, 9))(l)
		}
	}
	events := func(overdue bool, all ...*kvpb.KeyValue) func(*ledger) {
		return func(l *ledger) {
			for _, kv := range all {
				l.event(kv)
			}
			l.hasEvents(l.promised(), overdue)
		}
	}
	// Each case begins after two acknowledged writes of the key a.
	for name, c := range map[string]struct {
		see  func(*ledger)
		want string // is the beginning of the violation, or ""
	}{
		"all writes":             {read(0, pair("a", 2, 9)), ""},
		"unanswered write lost":  {read(1, pair("a", 2, 9)), ""},
		"unanswered write there": {read(1, pair("a", 3, 9)), ""},
		"lost write":             {read(1, pair("a", 1, 9)), "writes: m2 has 1 writes of a, but 2 were acknowledged"},
		"lost key":               {read(0), "writes: m2 has 0 writes"},
		"write after unanswered": {fourWrites(4), ""},
		"lost after unanswered":  {fourWrites(3), "writes: m2 has 3 writes"},
		"write applied twice":    {read(0, pair("a", 3, 9)), "writes: m2 has 3 writes"},

		"all events":      {events(true, pair("a", 1, 5), pair("a", 2, 8)), ""},
		"last event late": {events(false, pair("a", 1, 5)), ""},
		"last event lost": {events(true, pair("a", 1, 5)), `watch: the event for write 2 of "a" has not come`},
		"missing event":   {events(false, pair("a", 2, 8)), `watch: the event for write 2 of "a" came after`},
		"repeated event":  {events(false, pair("a", 1, 5), pair("a", 1, 5)), "watch: an event of revision 5"},
		"exchanged keys":  {events(false, pair("b", 1, 6), pair("a", 1, 5)), "watch: an event of revision 5"},
		"deletion":        {events(false, pair("a", 1, 5), pair("a", 0, 6)), "watch: the event for write 0"},

		"one holder":  {func(l *ledger) { l.fenced(4, nil); l.fenced(4, []byte("4")); l.fenced(7, []byte("4")) }, ""},
		"two holders": {func(l *ledger) { l.fenced(4, []byte("7")) }, "lock: the holder with token 4"},
	} {
		l := newLedger()
		l.sent["a"], l.acknowledged["a"] = 2, 2
		c.see(l)
		report, failed := l.report(), l.violation() != nil
		oks := strings.Count(report, "ok  ")
		if c.want == "" && (failed || oks != 3) ||
			c.want != "" && (!failed || oks != 0 || !strings.HasPrefix(report, "FAILED  "+c.want)) {
			t.Errorf("%s: want %q, got\n%s", name, c.want, report)
		}
	}
}

func TestSuspensionMakesNothingOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, calls := &load{ledger: newLedger(), watching: t.Context()}, 0
		err := w.await(func(overdue bool) bool {
			if calls++; calls == 1 {
				time.Sleep(time.Hour) // as after ^Z
			}
			return overdue
		})
		if err != nil || calls < int(limit/beat) {
			t.Errorf("the wait has ended after %d calls: %v", calls, err)
		}
	})
}

func TestSeedDeterminesFaults(t *testing.T) {
	first := func(seed uint64) (all []Request) {
		for n := range 40 {
			all = append(all, fault(seed, n, 3))
		}
		return all
	}
	if !slices.Equal(first(1), first(1)) || slices.Equal(first(1), first(2)) {
		t.Errorf("seeds 1 and 2 give\n%v\n%v", first(1), first(2))
	}
	kinds, victims := map[string]bool{}, map[string]bool{}
	for n, f := range first(1) {
		if victims[f.Member] = true; n < 3 {
			kinds[f.Action] = true
		}
	}
	if len(kinds) != 3 || len(victims) != 4 {
		t.Errorf("the first kinds are %v, and the victims are %v", kinds, victims)
	}
}

func TestOnlyARefusalBlamesThePassword(t *testing.T) {
	for cause, want := range map[error]bool{
		errs.ErrUserEmpty: true, errs.ErrPermissionDenied: true,
		context.DeadlineExceeded: false, errs.ErrNoLeader: false,
	} {
		if err := unreadable("/p/", cause); strings.Contains(err.Error(), "password") != want || !errors.Is(err, cause) {
			t.Errorf("%v: got %v", cause, err)
		}
	}
}

// The members are revived after a failed fault, also if the run was interrupted meanwhile.
func TestFailedFaultRevivesTheMembers(t *testing.T) {
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	for _, c := range []struct{ fails, requests, err string }{
		{"", "wipe m2", ""},
		{"wipe", "wipe m2,resume ,start ", "wipe m2: refused"},
		{"wipe start", "wipe m2,resume ,start ", "wipe m2: refused\ncannot start the members: refused"},
	} {
		var requests []string
		send := sender(func(ctx context.Context, q Request) (Reply, error) {
			if requests = append(requests, q.Action+" "+q.Member); strings.Contains(c.fails, q.Action) {
				return Reply{}, errors.New("refused")
			}
			return Reply{}, ctx.Err()
		})
		got := ""
		if _, err := send.cause(interrupted, Request{Action: "wipe", Member: "m2", Undo: "start"}); err != nil {
			got = err.Error()
		}
		if got != c.err || strings.Join(requests, ",") != c.requests {
			t.Errorf("if %q fails: got the requests %q and the error %q", c.fails, requests, got)
		}
	}
}

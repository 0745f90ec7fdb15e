package lease

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// leader is a running Expirer whose batches stay under way until the test ends them.
type leader struct {
	*Expirer
	t       *testing.T
	leases  *Table
	last    ID
	batches chan handedBatch
}

type handedBatch struct {
	ids  []ID
	done func()
}

// withLeader runs test in virtual time.
func withLeader(t *testing.T, test func(*testing.T, *leader)) {
	synctest.Test(t, func(t *testing.T) {
		l := &leader{Expirer: newExpirer(), t: t, leases: openTable(t), batches: make(chan handedBatch, 100)}
		l.Promote(1, l.leases, 0)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go l.Run(ctx, Duties{
			Checkpoint: func(uint64, []Checkpoint) {},
			CanExpire:  always,
			Expire:     func(b Batch, done func()) { l.batches <- handedBatch{b.IDs, done} },
		})
		test(t, l)
	})
}

// grant grants n leases, and returns the last one.
func (l *leader) grant(n int, ttl int64, d Details) ID {
	for range n {
		l.last++
		c, err := l.leases.Grant(l.last, ttl, d)
		if err != nil {
			l.t.Fatal(err)
		}
		l.Observe(c)
	}
	return l.last
}

// end revokes the leases of the next batch, and returns them.
func (l *leader) end() []ID {
	b := <-l.batches
	for _, id := range b.ids {
		c, err := l.leases.Revoke(id)
		if err != nil {
			l.t.Fatal(err)
		}
		l.Observe(c)
	}
	b.done()
	return b.ids
}

func TestBatchesAreBoundedByKeys(t *testing.T) {
	for _, c := range []struct{ keys, length, want int }{
		{0, 0, maxWeight}, {1, 8, maxWeight}, {100, 8, 10}, {2 * maxWeight, 8, 1}, {1, 99 * weightBytes, 10},
	} {
		withLeader(t, func(t *testing.T, l *leader) {
			for range c.want + 1 {
				id := l.grant(1, 2, Details{})
				for i := range c.keys {
					l.leases.Attach(id, fmt.Appendf(nil, "%0*d", c.length, i))
				}
			}
			if first, second := len(l.end()), len(l.end()); first != c.want || second != 1 {
				t.Errorf("%+v: batches of %d and %d leases", c, first, second)
			}
		})
	}
}

func TestSessionPassesKeysThatAreUnderWay(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.grant(2*maxBatches*maxWeight, 2, Details{Implicit: true})
		session, begin := l.grant(1, 5, Details{}), time.Now()
		for range maxBatches {
			<-l.batches // never done
		}
		got, late := l.end(), time.Since(begin)-5*time.Second
		if !slices.Equal(got, []ID{session}) || late < 0 || late > minPause {
			t.Errorf("got %d leases, %v after the end of the session", len(got), late)
		}
	})
}

func TestPartiesTakeTurns(t *testing.T) {
	testenv.SkipLong(t)
	for name, c := range map[string]struct {
		crowd, other Details
		renew        bool
		key          string // format for the id
	}{
		"keys":    {crowd: Details{Owner: "a", Implicit: true}, other: Details{Owner: "b", Implicit: true}},
		"leases":  {crowd: Details{Owner: "a"}, other: Details{Owner: "b"}},
		"session": {renew: true},
		"lock":    {key: "jobs/%x"},
		"script":  {key: "jobs/%016x"},
	} {
		for _, inherited := range []bool{false, true} {
			withLeader(t, func(t *testing.T, l *leader) {
				l.grant(2*maxVisits, 2, c.crowd)
				other := l.grant(1, 5, c.other)
				if c.key != "" {
					l.leases.Attach(other-1, fmt.Appendf(nil, "jobs/1%x", other-1))
					l.leases.Attach(other, fmt.Appendf(nil, c.key, other))
					l.leases.Attach(other, []byte("record"))
				}
				if inherited {
					l.Promote(2, l.leases, 0)
				}
				if c.renew {
					if _, err := l.Renew(other); err != nil {
						t.Fatal(err)
					}
				}
				pass(7 * time.Second)
				for range maxBatches {
					l.end()
				}
				if i := slices.Index(l.end(), other); i < 0 || i > 1 {
					t.Errorf("%s, inherited %t: the lease has the place %d in the next batch", name, inherited, i)
				}
			})
		}
	}
}

func TestLeasesThatRemainAreHandedOutAgain(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		id := l.grant(1, 2, Details{})
		(<-l.batches).done()
		if pass(PollInterval + minPause); len(l.batches) != 1 || l.end()[0] != id {
			t.Error("the lease was not handed out again")
		}
	})
}

func TestOverdueLeaseIsGrantedAgain(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		id := l.grant(maxBatches*maxWeight+1, 2, Details{})
		pass(3 * time.Second)
		c, _ := l.leases.Revoke(id)
		l.Observe(c)
		grant(t, l.leases, l.Expirer, id, 10)
		begin := time.Now()
		for l.leases.Len() > 0 {
			l.end()
		}
		if lived := time.Since(begin); lived < 10*time.Second {
			t.Errorf("the new lease has lived for %v", lived)
		}
	})
}

func TestLargeTableIsReadInParts(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.grant(3*maxVisits, 5, Details{})
		idle := newExpirer()
		if idle.Promote(2, l.leases, 0); len(idle.items) > 2*maxVisits {
			t.Errorf("Promote has read %d leases", len(idle.items))
		}
		for id := range l.last {
			if _, err := idle.Renew(id + 1); err != nil {
				t.Fatalf("lease %d: %v", id+1, err)
			}
		}

		pass(time.Second + minPause)
		l.Promote(2, l.leases, time.Second)
		if pass(6*time.Second - 1); len(l.batches) > 0 {
			t.Fatal("leases have expired early")
		}
		for begin := time.Now(); l.leases.Len() > 0; pass(minPause / maxBatches) {
			if len(l.batches) > 0 {
				l.end()
			}
			if time.Since(begin) > PollInterval/2 {
				t.Fatalf("%d leases are left", l.leases.Len())
			}
		}
	})
}

func TestSettleBeginsWithTheMostUrgent(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.grant(maxVisits+1, 86400, Details{Implicit: true})
		short, granted := l.grant(1, 60, Details{Implicit: true}), l.grant(1, 86400, Details{})
		pass(5 * time.Second)
		var firsts []ID
		total := 0
		note := func(_ uint64, cs []Checkpoint) { firsts, total = append(firsts, cs[0].ID), total+len(cs) }
		l.Settle(false, note, func() bool { return len(firsts) < 3 })
		if want := []ID{granted, short, maxCheckpoints}; !slices.Equal(firsts, want) {
			t.Errorf("the batches begin with %v, want %v", firsts, want)
		}
		if l.Settle(true, note, always); total != l.leases.Len() {
			t.Errorf("%d checkpoints for %d leases", total, l.leases.Len())
		}
	})
}

func always() bool { return true }

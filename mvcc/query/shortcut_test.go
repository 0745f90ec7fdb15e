package query_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/query"
)

// counting is a source that counts the visited rows. If plain is set, it takes no shortcuts.
type counting struct {
	query.Source
	plain bool
	rows  int
}

func (c *counting) Range(key, end []byte, o mvcc.RangeOptions, visit func([]byte) error) (mvcc.RangeResult, error) {
	if c.plain {
		o.Needs = nil
	}
	return c.Source.Range(key, end, o, func(row []byte) error {
		c.rows++
		return visit(row)
	})
}

// Shortcuts change no answer: at past revisions, after compactions, and within a transaction that has written.
func TestShortcutsAgainstScans(t *testing.T) {
	testenv.SkipLong(t)
	seed := testenv.SeedOr(t, 1)
	random, s := rand.New(rand.NewPCG(seed, 0)), openStore(t)
	const keys = 6000 // for a tree of three levels
	key := func() []byte { return fmt.Appendf(nil, "%04d", random.IntN(keys)) }
	write := func(txn *mvcc.Txn) {
		switch k, n := key(), random.IntN(1000); {
		case n < 2:
			txn.Put(k, []byte("az")[n:n+1], 0)
		case n < 5:
			txn.Put(k, nil, 0)
		case n < 7:
			txn.DeleteRange(k, append(k[:2:2], '~'))
		case n < 150:
			txn.DeleteRange(k, nil)
		default:
			txn.Put(k, []byte("m"), 0)
		}
	}
	check := func(src query.Source, newest int64) {
		oldest := max(s.CompactedRevision(), 1)
		sometimes := func(n int64) int64 { return n * int64(random.IntN(3)/2) }
		r := &rpcpb.RangeRequest{
			Key:               key()[:1+random.IntN(4)],
			RangeEnd:          [][]byte{key(), {0}}[random.IntN(2)],
			Limit:             1 + sometimes(random.Int64N(100)),
			Revision:          sometimes(max(oldest, newest-random.Int64N(200))),
			SortOrder:         rpcpb.RangeRequest_SortOrder(random.IntN(3)),
			SortTarget:        rpcpb.RangeRequest_SortTarget(2 * random.IntN(3)), // key, create and value
			MinCreateRevision: sometimes(random.Int64N(newest)),
			MaxCreateRevision: sometimes(random.Int64N(newest)),
			MinModRevision:    sometimes(sometimes(random.Int64N(newest))),
			KeysOnly:          random.IntN(2) == 0,
		}
		got, want := response(t, src, r), response(t, &counting{Source: src, plain: true}, r)
		if !proto.Equal(got, want) {
			t.Fatalf("seed %d, %v:\ngot  %v\nwant %v", seed, r, got, want)
		}
	}
	for round := range 150 {
		for range 30 {
			txn := s.Begin()
			for range 1 + random.IntN(5) {
				write(txn)
			}
			txn.End()
		}
		s.Publish()
		check(s, s.Revision())
		check(s, s.Revision())
		txn := s.Begin()
		for range 2 {
			write(txn)
			check(txn, s.Revision())
		}
		txn.End()
		if round%40 == 39 {
			must.OK(t, s.Compact(s.Revision()-20))
			for s.CompactStep(1000) {
			}
		}
	}
}

// The reads of locks and queues visit a few rows, however many keys there are.
func TestShortcutsVisitFewRows(t *testing.T) {
	s := openStore(t)
	const keys = 10_000
	for i := range keys {
		put(s, 0, fmt.Sprintf("%04d", i*7919%keys), "shared")
	}
	put(s, 0, "5000a", "")
	const up, down = rpcpb.RangeRequest_ASCEND, rpcpb.RangeRequest_DESCEND
	for want, r := range map[string]*rpcpb.RangeRequest{
		"0000":  {SortTarget: rpcpb.RangeRequest_CREATE, SortOrder: up},
		"7919":  {SortTarget: rpcpb.RangeRequest_CREATE, SortOrder: down, MaxCreateRevision: 3},
		"9999":  {SortTarget: rpcpb.RangeRequest_KEY, SortOrder: down},
		"5000a": {SortTarget: rpcpb.RangeRequest_VALUE, SortOrder: up},
	} {
		r.Limit = 1
		src := &counting{Source: s}
		resp := must.Get(query.Response(context.Background(), src, all(r)))(t)
		if keysOf(resp) != want || resp.Count != keys+1 || src.rows > 300 {
			t.Errorf("%v: got %q of %d keys from %d rows, want %q", r, keysOf(resp), resp.Count, src.rows, want)
		}
	}
}

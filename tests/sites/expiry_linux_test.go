package sites

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/faults"
)

const (
	electionTimeout = time.Second // the default
	poll            = 10 * time.Millisecond
)

// putUntil makes single puts of new keys for the time of a measurement, and returns their number.
// All keys expire in the second after end.
func (s *stage) putUntil(end time.Time) int64 {
	const writers = 512
	var keys atomic.Int64
	var all errgroup.Group
	begin := time.Now()
	for range writers {
		all.Go(func() (err error) {
			for err == nil && time.Since(begin) < *length {
				ttl := time.Until(end).Truncate(time.Second) + time.Second
				_, err = s.client.Put(s.b.Context(), fmt.Sprint("ttl/", keys.Add(1)), "v", client.WithTTL(ttl))
			}
			return err
		})
	}
	must.Get(0, all.Wait())(s.b)
	return keys.Load()
}

// awaitGone returns the time at which each prefix has no keys any more.
func awaitGone(b *testing.B, c *clientv3.Client, prefixes ...string) []time.Time {
	gone := make([]time.Time, len(prefixes))
	for ; slices.ContainsFunc(gone, time.Time.IsZero); time.Sleep(poll) {
		for i, prefix := range prefixes {
			r := must.Get(c.Get(b.Context(), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly(), clientv3.WithSerializable()))(b)
			if r.Count == 0 && gone[i].IsZero() {
				gone[i] = time.Now()
			}
		}
	}
	return gone
}

// BenchmarkExpiry compares the rate at which keys expire with that of the puts that have created
// them. It also reports how late the key of a session ends among them.
func BenchmarkExpiry(b *testing.B) {
	for _, delay := range []time.Duration{0, 10 * time.Millisecond} {
		b.Run(fmt.Sprint("delay=", delay), func(b *testing.B) {
			const sessionTTL = 2 * time.Second
			s := newStage(b)
			for _, m := range s.Cluster.Members {
				setLinks(s.Site, m, faults.Rule{Delay: delay})
			}
			c := s.Cluster.Etcd(b, slices.Index(s.Cluster.Members, s.leader))
			var ratios, late []float64
			for range *rounds {
				end := time.Now().Add(*length + 2*time.Second)
				keys := float64(s.putUntil(end))
				time.Sleep(time.Until(end) + 900*time.Millisecond - sessionTTL) // it ends after most keys
				due := time.Now().Add(sessionTTL)
				session := must.Get(c.Grant(b.Context(), int64(sessionTTL.Seconds())))(b)
				must.Get(c.Put(b.Context(), "lock/holder", "", clientv3.WithLease(session.ID)))(b)
				gone := awaitGone(b, c, "ttl/", "lock/")
				made, expired := keys/length.Seconds(), keys/gone[0].Sub(end).Seconds()
				fmt.Printf("%.0f puts/s, at least %.0f expiries/s\n", made, expired)
				ratios, late = append(ratios, expired/made), append(late, gone[1].Sub(due).Seconds())
			}
			report(b, "expiries/puts", ratios)
			report(b, "session-late-s", late)
		})
	}
}

// fillTTL puts keys with a TTL of a day.
func (s *stage) fillTTL(keys int) {
	const each = 100
	kv := services.NewKVClient(s.Cluster.Etcd(s.b).ActiveConnection())
	var all errgroup.Group
	all.SetLimit(8)
	for i := range keys / each {
		txn := new(rpcpb.TxnRequest)
		for k := range each {
			put := &rpcpb.PutRequest{Key: fmt.Append(nil, "ttl/", i*each+k), TtlSeconds: 86400}
			txn.Success = append(txn.Success, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: put}})
		}
		all.Go(func() error {
			_, err := kv.Txn(s.b.Context(), txn)
			return err
		})
	}
	must.Get(0, all.Wait())(s.b)
}

// handover moves the leadership, and returns the longest put at the successor during a measurement.
func (s *stage) handover() (longest time.Duration) {
	from := slices.Index(s.Cluster.Members, s.Cluster.Leader(s.b))
	leader, next := s.Cluster.Etcd(s.b, from), s.Cluster.Etcd(s.b, (from+1)%s.Cluster.Size())
	ctx, cancel := context.WithTimeout(s.b.Context(), *length+limit)
	defer cancel()
	target := must.Get(next.Put(ctx, "plain", ""))(s.b).Header.MemberId
	moved := make(chan error, 1)
	go func() {
		_, err := leader.MoveLeader(ctx, target)
		moved <- err
	}()
	for begin := time.Now(); time.Since(begin) < *length || len(moved) == 0; time.Sleep(poll) {
		call := time.Now()
		must.Get(next.Put(ctx, "plain", ""))(s.b)
		longest = max(longest, time.Since(call))
	}
	must.Get(0, <-moved)(s.b)
	return longest
}

// BenchmarkHandover compares the longest put during a handover with the election timeout.
func BenchmarkHandover(b *testing.B) {
	s := newStage(b)
	for _, keys := range []int{0, 400_000} {
		s.fillTTL(keys)
		time.Sleep(2 * time.Second) // younger leases need no checkpoint
		var ratios []float64
		for range *rounds {
			ratios = append(ratios, float64(s.handover())/float64(electionTimeout))
		}
		report(b, fmt.Sprintf("put/election-%d-keys", keys), ratios)
	}
}

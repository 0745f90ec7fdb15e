package ctl

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// lsMeter counts the calls of a client, and the keys that it reads.
type lsMeter struct {
	grpc.ClientConnInterface
	mu                   sync.Mutex // guards the counts during a listing
	calls, keys, largest int
	refuse               int // if set, responses with more keys are too large
}

func (m *lsMeter) Invoke(ctx context.Context, method string, in, out any, opts ...grpc.CallOption) error {
	err := m.ClientConnInterface.Invoke(ctx, method, in, out, opts...)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls++
	if r, ok := out.(*rpcpb.RangeResponse); ok {
		if m.refuse > 0 && len(r.Kvs) > m.refuse {
			return status.Error(codes.ResourceExhausted, "received message larger than max")
		}
		m.keys, m.largest = m.keys+len(r.Kvs), max(m.largest, len(r.Kvs))
	}
	return err
}

// fill starts a member with keys whose values have 2 bytes.
func fill(t testing.TB, keys []string) (*client.Client, *lsMeter) {
	m := &lsMeter{ClientConnInterface: testnode.Start(t).Client().Conn()}
	for part := range slices.Chunk(keys, 128) {
		var txn rpcpb.TxnRequest
		for _, key := range part {
			put := &rpcpb.PutRequest{Key: []byte(key), Value: []byte("vv")}
			txn.Success = append(txn.Success, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: put}})
		}
		must.OK(t, m.Invoke(t.Context(), "/etcdserverpb.KV/Txn", &txn, new(rpcpb.TxnResponse)))
	}
	c := must.Get(client.NewFromConn(m))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c, m
}

func inFolders(folders, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("/%d/%07d", i*folders/n, i))
	}
	return keys
}

func list(t testing.TB, l lsListing, prefix string) (all []lsEntry) {
	l.Timeout, l.Show = time.Minute, func(e lsEntry) error { all = append(all, e); return nil }
	must.OK(t, l.Run(t.Context(), []byte(prefix), nil))
	return all
}

func TestTreeOfRandomKeys(t *testing.T) {
	random, keys := rand.New(rand.NewPCG(1, 2)), map[string]bool{}
	for range 400 {
		key := make([]byte, 1+random.IntN(5))
		for i := range key {
			key[i] = "\x00./0\xff"[random.IntN(5)]
		}
		keys[string(key)] = true
	}
	counts := map[[2]string]int64{} // by name and kind
	for key := range keys {
		counts[[2]string{key, "key"}]++
		for i := range len(key) {
			if key[i] == '/' {
				counts[[2]string{key[:i+1], "folder"}]++
			}
		}
	}
	var want, got []string
	for _, e := range slices.SortedFunc(maps.Keys(counts), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		want = append(want, fmt.Sprintf("%q %t %d %d", e[0], e[1] == "folder", counts[e], 2*counts[e]))
	}
	c, m := fill(t, slices.Collect(maps.Keys(keys)))
	m.refuse = 7
	for _, e := range list(t, lsListing{Client: c, Depth: 9, Count: true, Size: true}, "") {
		got = append(got, fmt.Sprintf("%q %t %d %d", e.Key, e.Folder, *e.Keys, *e.Bytes))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestReadsFollowTheEntries(t *testing.T) {
	c, m := fill(t, inFolders(2, 12_000))
	if n := len(list(t, lsListing{Client: c, Count: true}, "/")); n != 2 || m.keys > 50 {
		t.Errorf("read %d keys for %d folders", m.keys, n)
	}
	if n := len(list(t, lsListing{Client: c}, "/1/")); n != 6000 || m.largest != maxBatch {
		t.Errorf("listed %d keys in batches of up to %d", n, m.largest)
	}
}

func TestSmallFoldersNeedFewCalls(t *testing.T) {
	c, m := fill(t, inFolders(2000, 6000))
	calls := func(l lsListing, entries int) int {
		m.calls = 0
		if n := len(list(t, l, "/")); n != entries {
			t.Errorf("%d entries, want %d", n, entries)
		}
		return m.calls
	}
	plain := calls(lsListing{Client: c}, 2000)
	count, tree := calls(lsListing{Client: c, Count: true}, 2000), calls(lsListing{Client: c, Depth: 9}, 8000)
	if plain > 10 || count > 2*plain || tree > 2*plain {
		t.Errorf("%d calls for the names, %d with counts, and %d for the tree", plain, count, tree)
	}
}

func TestSizesOfDeepTreeReadEachKeyTwice(t *testing.T) {
	var keys []string
	for i := range 1200 {
		keys = append(keys, fmt.Sprintf("/a/%d/b/c/d/%d/e/f/%d", i%2, i%3, i))
	}
	keys = append(keys, "/a/", "/a/0/b/", "/a/0/b0")
	c, m := fill(t, keys)
	for _, refuse := range []int{0, 20} {
		m.keys = 0
		m.refuse = refuse
		for _, e := range list(t, lsListing{Client: c, Depth: 32, Size: true}, "/") {
			var want int64
			for _, key := range keys {
				if key == string(e.Key) || e.Folder && strings.HasPrefix(key, string(e.Key)) {
					want += 2
				}
			}
			if *e.Bytes != want {
				t.Errorf("%s has %d bytes, want %d", e.Key, *e.Bytes, want)
			}
		}
		if m.keys > 2*len(keys) {
			t.Errorf("read %d keys for a tree of %d", m.keys, len(keys))
		}
	}
}

// BenchmarkManyFolders reports the times for counts and for a tree of 20,000 folders, divided by the time for only
// their names. Both should be at most 15.
func BenchmarkManyFolders(b *testing.B) {
	const folders = 20_000
	for _, each := range []int{1, 3, 10, 30} {
		b.Run(fmt.Sprint("keys=", each), func(b *testing.B) {
			c, _ := fill(b, inFolders(folders, folders*each))
			var spent [3]time.Duration
			for b.Loop() {
				for i, l := range []lsListing{{}, {Count: true}, {Depth: 32}} {
					l.Client, l.Timeout, l.Show = c, time.Minute, func(lsEntry) error { return nil }
					begin := time.Now()
					must.OK(b, l.Run(b.Context(), []byte("/"), nil))
					spent[i] += time.Since(begin)
				}
			}
			b.ReportMetric(float64(spent[1])/float64(spent[0]), "count/plain")
			b.ReportMetric(float64(spent[2])/float64(spent[0]), "tree/plain")
		})
	}
}

// BenchmarkTenFolders reports the time for 1,000,000 keys divided by that for 1,000, which should be at most 2.
func BenchmarkTenFolders(b *testing.B) {
	small, _ := fill(b, inFolders(10, 1000))
	large, _ := fill(b, inFolders(10, 1_000_000))
	var spent [2]time.Duration
	for b.Loop() {
		for i, c := range []*client.Client{small, large} {
			begin := time.Now()
			if n := len(list(b, lsListing{Client: c, Count: true}, "/")); n != 10 {
				b.Fatalf("%d folders", n)
			}
			spent[i] += time.Since(begin)
		}
	}
	b.ReportMetric(float64(spent[1])/float64(spent[0]), "ratio")
}

package browse

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// readerOf returns a reader of sorted keys. Its counts are too low by stale, as if keys were created after them.
func readerOf(keys [][]byte, stale int64) TreeReader {
	return func(_ context.Context, r *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
		from, _ := slices.BinarySearchFunc(keys, r.Key, bytes.Compare)
		to, _ := slices.BinarySearchFunc(keys, r.RangeEnd, bytes.Compare)
		n := int64(to - from)
		if r.CountOnly {
			return &rpcpb.RangeResponse{Count: max(n-stale, min(n, 1))}, nil
		}
		resp := &rpcpb.RangeResponse{More: n > r.Limit}
		for _, key := range keys[from:][:min(n, r.Limit)] {
			resp.Kvs = append(resp.Kvs, &kvpb.KeyValue{Key: key})
		}
		return resp, nil
	}
}

func TestFirstReadsEachKeyOfAScopeOnce(t *testing.T) {
	testenv.SkipLong(t)
	random := rand.New(rand.NewPCG(1, 2))
	var keys, want [][]byte
	var scope Scope
	for folder := range 4 * maxSpans {
		prefix := fmt.Appendf(nil, "%04d/", folder)
		if folder%2 == 0 {
			scope = append(scope, PrefixSpan(prefix))
		}
		for i := range random.IntN(5) {
			keys = append(keys, fmt.Appendf(nil, "%s%d", prefix, i))
		}
	}
	for _, key := range keys {
		if scope.Contains(key) {
			want = append(want, key)
		}
	}
	for _, x := range []struct {
		limit, stale int64
		reads        int
	}{{100, 0, len(want)/100 + 1}, {1e6, 0, 2}, {100, 1, len(want)}} {
		var got [][]byte
		reads := 0
		for rest := scope; len(rest) > 0; reads++ {
			kvs, later, err := readerOf(keys, x.stale).First(t.Context(), rest, x.limit)
			if err != nil || int64(len(kvs)) > x.limit {
				t.Fatalf("%+v: %d keys, %v", x, len(kvs), err)
			}
			for _, kv := range kvs {
				got = append(got, kv.Key)
			}
			rest = later
		}
		if !slices.EqualFunc(got, want, bytes.Equal) || reads > x.reads {
			t.Errorf("%+v: %d of %d keys in %d reads", x, len(got), len(want), reads)
		}
	}
}

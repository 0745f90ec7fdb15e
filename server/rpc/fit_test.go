package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/api/codec"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/budget"
	"google.golang.org/grpc"
)

// fillKeys puts n values of 100 kB.
func fillKeys(t *testing.T, m *testMember, n int) {
	t.Helper()
	for i := range n {
		m.mustPut(t, fmt.Sprintf("k%02d", i), string(make([]byte, 100_000)))
	}
}

func allKeys() *rpcpb.RangeRequest {
	return &rpcpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
}

func readOp(r *rpcpb.RangeRequest) *rpcpb.RequestOp {
	return &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestRange{RequestRange: r}}
}

// All calls that return many pairs refuse a response that exceeds the limit for one call.
func TestTooLargeAnswers(t *testing.T) { plainAndBatched(t, testTooLargeAnswers) }

func testTooLargeAnswers(t *testing.T, via func(grpc.ClientConnInterface) grpc.ClientConnInterface) {
	s := serve(t, func(c *Config) { c.MaxResponseBytes = 2 << 20 })
	fillKeys(t, s.testMember, 12)
	kv := services.NewKVClient(via(s.conn))
	many := &rpcpb.TxnRequest{}
	for range 10 {
		many.Success = append(many.Success, readOp(allKeys()))
	}
	for name, call := range map[string]func(context.Context) error{
		"ranges in a transaction": func(ctx context.Context) error { _, err := kv.Txn(ctx, many); return err },
		"range": func(ctx context.Context) error {
			_, err := kv.Range(ctx, allKeys())
			if err != nil {
				return fmt.Errorf("an answer that fits: %w", err)
			}
			fillKeys(t, s.testMember, 30)
			_, err = kv.Range(ctx, allKeys())
			return err
		},
		"sorted range": func(ctx context.Context) error {
			fillKeys(t, s.testMember, 30)
			r := allKeys()
			r.SortOrder = rpcpb.RangeRequest_DESCEND
			_, err := kv.Range(ctx, r)
			return err
		},
	} {
		if err := call(with(t)); !errors.Is(grpcerr.FromStatus(err), errs.ErrResponseTooLarge) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := kv.DeleteRange(with(t), &rpcpb.DeleteRangeRequest{Key: []byte("k12"), RangeEnd: []byte("l")}); err != nil {
			t.Error(err)
		}
	}
}

// A stream fits its messages to the limit, at its start and where large values follow small ones. It fails only
// at a pair that does not fit alone.
func TestStreamOfLargeValues(t *testing.T) {
	s := serve(t, func(c *Config) { c.MaxResponseBytes = 2 << 20 })
	var want []string
	for i := range 300 {
		size := 10
		if i < 5 || i >= 290 {
			size = 1_000_000
		}
		want = append(want, fmt.Sprintf("k%03d", i))
		s.mustPut(t, want[i], string(make([]byte, size)))
	}
	for _, limit := range []int{0, 4, 295} {
		r := allKeys()
		r.Limit = int64(limit)
		got, last, err := streamKeys(t, s.conn, r)
		if n := cmp.Or(limit, len(want)); err != nil || !slices.Equal(got, want[:n]) || last.Count != 300 || last.More != (limit > 0) {
			t.Errorf("limit %d: %d keys, count %d, more %v: %v", limit, len(got), last.GetCount(), last.GetMore(), err)
		}
	}

	s = serve(t, func(c *Config) { c.MaxResponseBytes = 500_000 })
	s.mustPut(t, "k0", "")
	s.mustPut(t, "k1", string(make([]byte, 1_000_000)))
	if _, _, err := streamKeys(t, s.conn, allKeys()); !errors.Is(grpcerr.FromStatus(err), errs.ErrResponseTooLarge) {
		t.Errorf("a pair above the limit: %v", err)
	}
}

// streamKeys returns the keys of a RangeStream, and its last message.
func streamKeys(t *testing.T, conn grpc.ClientConnInterface, r *rpcpb.RangeRequest) (keys []string, last *rpcpb.RangeResponse, err error) {
	stream, err := services.NewKVClient(conn).RangeStream(with(t), r)
	for err == nil {
		var m *rpcpb.RangeStreamResponse
		if m, err = stream.Recv(); err == nil {
			last = m.RangeResponse
			for _, kv := range last.Kvs {
				keys = append(keys, string(kv.Key))
			}
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return keys, last, err
}

// A response keeps its memory until it is sent. Other calls wait until then, or until they end.
func TestAnswersShareMemory(t *testing.T) {
	testenv.SkipLong(t)
	n := newTestMember(t)
	fillKeys(t, n, 9)
	s := newKV(n, n, budget.New(budget.Config{Call: 1 << 20, All: 1 << 20}), 128, 1<<20)
	answers := map[string]func(context.Context) (any, error){
		"Range": func(ctx context.Context) (any, error) { return s.rangeEncoded(ctx, allKeys()) },
		"Txn": func(ctx context.Context) (any, error) {
			r := allKeys()
			r.Limit = 4 // a transaction needs memory for pairs and for their encoding
			return bounded(ctx, s.answers, &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{readOp(r)}}, true, s.Txn)
		},
	}
	for name, read := range answers {
		first, err := read(with(t))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		buffers := first.(codec.Encoded).EncodedBuffers()
		short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		if _, err := answers["Range"](short); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("while an answer of %s is being sent: %v", name, err)
		}
		cancel()
		second := make(chan error, 1)
		go func() {
			got, err := answers["Range"](with(t))
			if err == nil {
				got.(codec.Encoded).EncodedBuffers().Free()
			}
			second <- err
		}()
		buffers.Free()
		if err := <-second; err != nil {
			t.Errorf("after an answer of %s was sent: %v", name, err)
		}
	}
	lost, err := answers["Range"](with(t)) // as gRPC does when a connection fails
	if err != nil {
		t.Fatal(err)
	}
	_ = lost.(codec.Encoded).EncodedBuffers()
	lost = nil
	if _, err := answers["Range"](with(t)); err != nil {
		t.Errorf("after an answer was dropped: %v", err)
	}
}

// Many large reads succeed at the same time with memory for a few.
func TestManyLargeReads(t *testing.T) {
	s := serve(t, func(c *Config) { c.MaxResponseBytes, c.MaxAllResponseBytes = 2<<20, 3<<20 })
	fillKeys(t, s.testMember, 15)
	kv := services.NewKVClient(s.conn)
	var wg sync.WaitGroup
	for range 40 {
		wg.Go(func() {
			if resp, err := kv.Range(with(t), allKeys()); err != nil || len(resp.Kvs) != 15 {
				t.Errorf("%d keys, %v", len(resp.GetKvs()), err)
			}
		})
	}
	wg.Wait()
}

// Without a limit of the operator, single ranges may exceed the budget. Other requests may not.
func TestOversizedRanges(t *testing.T) {
	s := serve(t, func(c *Config) { c.MaxAllResponseBytes = 1 << 20 })
	fillKeys(t, s.testMember, 30)
	kv := services.NewKVClient(s.conn)
	byValue := allKeys()
	byValue.SortTarget = rpcpb.RangeRequest_VALUE
	read := readOp(allKeys())
	var wg sync.WaitGroup
	for name, call := range map[string]func() (*rpcpb.RangeResponse, error){
		"range":        func() (*rpcpb.RangeResponse, error) { return kv.Range(with(t), allKeys()) },
		"sorted range": func() (*rpcpb.RangeResponse, error) { return kv.Range(with(t), byValue) },
		"sorted stream": func() (*rpcpb.RangeResponse, error) {
			resp, _, err := gather(kv.RangeStream(with(t), byValue))
			return resp, err
		},
		"transaction": func() (*rpcpb.RangeResponse, error) {
			resp, err := kv.Txn(with(t), &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{read}})
			if err != nil {
				return nil, err
			}
			return resp.Responses[0].GetResponseRange(), nil
		},
	} {
		for range 4 {
			wg.Go(func() {
				if resp, err := call(); err != nil || len(resp.Kvs) != 30 {
					t.Errorf("%s: %d keys, %v", name, len(resp.GetKvs()), err)
				}
			})
		}
	}
	wg.Wait()
	_, err := kv.Txn(with(t), &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{read, read}})
	if !errors.Is(grpcerr.FromStatus(err), errs.ErrResponseTooLarge) {
		t.Errorf("two ranges: %v", err)
	}
}

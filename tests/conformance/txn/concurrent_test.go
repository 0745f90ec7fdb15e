package txn

import (
	"context"
	"fmt"
	"math/rand"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Many clients that increment a counter by compare and put lose no increment, through any member.
func TestCompareAndSwapCounter(t *testing.T) {
	c := target.Three(t)
	const clients, each = 6, 15
	c.Members[0].Raw(t).Set("n", "0")
	var wg sync.WaitGroup
	for i := range clients {
		r := c.Members[i%3].Raw(t)
		wg.Go(func() {
			for done := 0; done < each; {
				g, err := r.Range(r.Ctx(), &pb.RangeRequest{Key: []byte("n"), Serializable: i%2 == 0})
				if err != nil || len(g.Kvs) == 0 {
					continue
				}
				n, _ := strconv.Atoi(string(g.Kvs[0].Value))
				x, err := r.Txn(r.Ctx(), &pb.TxnRequest{
					Compare: []*pb.Compare{target.CmpMod("n", eq, g.Kvs[0].ModRevision)},
					Success: []*pb.RequestOp{target.OpPut("n", strconv.Itoa(n+1))},
				})
				if err != nil {
					t.Error(err)
					return
				}
				if x.Succeeded {
					done++
				}
			}
		})
	}
	wg.Wait()
	r := c.Members[0].Raw(t)
	r.WantValue("n", strconv.Itoa(clients*each))
	if v := r.Get("n").Version; v != clients*each+1 {
		t.Errorf("version %d, want %d", v, clients*each+1)
	}
}

// Transfers between accounts keep their sum in every snapshot a reader takes.
func TestTransfersKeepSum(t *testing.T) {
	c := target.Three(t)
	r := c.Members[0].Raw(t)
	const accounts = 5
	for i := range accounts {
		r.Set(fmt.Sprint("acc", i), "100")
	}
	ctx, stop := context.WithTimeout(context.Background(), 3*time.Second)
	defer stop()
	var wg sync.WaitGroup
	moved := make([]int, 3)
	for w := range 3 {
		r := c.Members[w].Raw(t)
		rnd := rand.New(rand.NewSource(int64(w)))
		wg.Go(func() {
			for ctx.Err() == nil {
				a, b := fmt.Sprint("acc", rnd.Intn(accounts)), fmt.Sprint("acc", rnd.Intn(accounts))
				if a == b {
					continue
				}
				g, err := r.Txn(ctx, target.Then(target.OpGet(a, ""), target.OpGet(b, "")))
				if err != nil {
					return
				}
				ka, kb := g.Responses[0].GetResponseRange().Kvs[0], g.Responses[1].GetResponseRange().Kvs[0]
				va, _ := strconv.Atoi(string(ka.Value))
				vb, _ := strconv.Atoi(string(kb.Value))
				x, err := r.Txn(ctx, &pb.TxnRequest{
					Compare: []*pb.Compare{target.CmpMod(a, eq, ka.ModRevision), target.CmpMod(b, eq, kb.ModRevision)},
					Success: []*pb.RequestOp{target.OpPut(a, strconv.Itoa(va-1)), target.OpPut(b, strconv.Itoa(vb+1))},
				})
				if err == nil && x.Succeeded {
					moved[w]++
				}
			}
		})
	}
	readers := []*target.Raw{c.Members[0].Raw(t), c.Members[1].Raw(t), c.Members[2].Raw(t)}
	for _, r := range readers {
		r.Rev() // linearizable, so the member has all accounts afterwards
	}
	for i := 0; ctx.Err() == nil; i++ {
		g, err := readers[i%3].Range(ctx, &pb.RangeRequest{Key: []byte("acc"), RangeEnd: []byte("acd"), Serializable: i%2 == 0})
		if err != nil {
			break
		}
		sum := 0
		for _, kv := range g.Kvs {
			n, _ := strconv.Atoi(string(kv.Value))
			sum += n
		}
		if sum != 100*accounts {
			t.Fatalf("sum %d at revision %d", sum, g.Header.Revision)
		}
	}
	wg.Wait()
	if moved[0]+moved[1]+moved[2] == 0 {
		t.Error("nothing was moved")
	}
	c.WantSameData(t)
}

// A create-if-absent that fails at the client happened wholly or not at all, and happens at most
// once.
func TestUnknownOutcome(t *testing.T) {
	c := target.Three(t)
	r := c.Members[0].Raw(t)
	unknown := 0
	for i := range 60 {
		k, k2 := fmt.Sprint("k", i), fmt.Sprint("l", i)
		create := &pb.TxnRequest{
			Compare: []*pb.Compare{target.CmpCreate(k, eq, 0)},
			Success: []*pb.RequestOp{target.OpPut(k, "first"), target.OpPut(k2, "first")},
			Failure: []*pb.RequestOp{target.OpGet(k, "")},
		}
		ctx, cancel := context.WithCancel(context.Background())
		time.AfterFunc(time.Duration(i*100)*time.Microsecond, cancel)
		_, err := r.Txn(ctx, create)
		cancel()
		if err == nil {
			continue
		}
		unknown++
		create.Success[0], create.Success[1] = target.OpPut(k, "second"), target.OpPut(k2, "second")
		x := r.Do(create)
		want := "first"
		if x.Succeeded {
			want = "second"
		}
		r.WantValue(k, want)
		r.WantValue(k2, want)
		if kv := r.Get(k); kv.Version != 1 {
			t.Errorf("%s was created %d times", k, kv.Version)
		}
	}
	if unknown == 0 {
		t.Error("no call was cancelled in time")
	}
}

// Read-only transactions read one state: what one member answers is never half of another
// transaction.
func TestReadOnlyTxnIsOneState(t *testing.T) {
	c := target.Three(t)
	w := c.Members[0].Raw(t)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			w.Txn(ctx, target.Then(target.OpPut("a", fmt.Sprint(i)), target.OpPut("b", fmt.Sprint(i))))
		}
	})
	r := c.Members[1].Raw(t)
	last := int64(0)
	for range 200 {
		x := r.Do(target.Then(target.OpGet("a", ""), target.OpGet("b", "")))
		a, b := x.Responses[0].GetResponseRange(), x.Responses[1].GetResponseRange()
		if len(a.Kvs) != len(b.Kvs) || len(a.Kvs) == 1 && string(a.Kvs[0].Value) != string(b.Kvs[0].Value) {
			t.Fatalf("a is %v and b is %v", a.Kvs, b.Kvs)
		}
		if x.Header.Revision < last {
			t.Fatalf("revision %d after %d", x.Header.Revision, last)
		}
		last = x.Header.Revision
	}
	stop()
	wg.Wait()
}

// A transaction of serializable reads answers without a majority; one with a linearizable read or a
// write does not.
func TestWithoutMajority(t *testing.T) {
	t.Parallel()
	c := target.Three(t)
	c.Members[0].Raw(t).Set("k", "1")
	r := c.Members[0].Raw(t)
	r.WantValue("k", "1")
	c.Members[1].Kill()
	c.Members[2].Kill()
	target.Until(t, 10*time.Second, "the member misses its leader", func() bool {
		st, err := r.Status(r.Ctx(), &pb.StatusRequest{})
		return err == nil && st.Leader == 0
	})
	local := target.OpOf(&pb.RangeRequest{Key: []byte("k"), Serializable: true})
	x := r.Do(&pb.TxnRequest{Compare: []*pb.Compare{target.CmpValue("k", eq, "1")}, Success: []*pb.RequestOp{local}})
	if !x.Succeeded || len(x.Responses[0].GetResponseRange().Kvs) != 1 {
		t.Errorf("%v", x)
	}
	for name, txn := range map[string]*pb.TxnRequest{
		"linearizable read":              target.Then(target.OpGet("k", "")),
		"one of the two is linearizable": {Success: []*pb.RequestOp{local}, Failure: []*pb.RequestOp{target.OpGet("k", "")}},
		"put":                            target.Then(local, target.OpPut("k", "2")),
	} {
		if _, err := r.Txn(target.Ctx(t, time.Second), txn); err == nil {
			t.Errorf("%s succeeded without a majority", name)
		}
	}
}

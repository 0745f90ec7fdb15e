package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/internal/test/must"
)

func putGetDelete(t *testing.T, s testCluster) {
	c, ctx, k := s.Etcd(t), limited(t), key(t, "k")
	if got := must.Get(c.Get(ctx, k))(t); len(got.Kvs) != 0 || got.Count != 0 {
		t.Fatalf("before the first put, Get returned %v", got)
	}
	first := must.Get(c.Put(ctx, k, "one", clientv3.WithPrevKV()))(t)
	second := must.Get(c.Put(ctx, k, "two", clientv3.WithPrevKV()))(t)
	if first.PrevKv != nil || string(second.PrevKv.Value) != "one" || second.Header.Revision != first.Header.Revision+1 {
		t.Errorf("puts: %v, %v", first, second)
	}
	// A linearizable read must see it on every member at once.
	for i := range s.Size() {
		got := must.Get(s.Etcd(t, i).Get(ctx, k))(t)
		if len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "two" || got.Kvs[0].Version != 2 ||
			got.Kvs[0].CreateRevision != first.Header.Revision || got.Kvs[0].ModRevision != second.Header.Revision {
			t.Errorf("member %d: %v", i, got)
		}
	}
	if got := must.Get(c.Get(ctx, k, clientv3.WithRev(first.Header.Revision)))(t); string(got.Kvs[0].Value) != "one" {
		t.Errorf("wrong value at the first revision: %v", got)
	}
	if _, err := c.Get(ctx, k, clientv3.WithRev(second.Header.Revision+1000)); !errors.Is(err, rpctypes.ErrFutureRev) {
		t.Errorf("error for a future revision: %v", err)
	}
	if got := must.Get(c.Delete(ctx, k, clientv3.WithPrevKV()))(t); got.Deleted != 1 || string(got.PrevKvs[0].Value) != "two" {
		t.Errorf("wrong answer to the first delete: %v", got)
	}
	if got := must.Get(c.Delete(ctx, k))(t); got.Deleted != 0 || got.Header.Revision != second.Header.Revision+1 {
		t.Errorf("wrong answer to the second delete: %v", got)
	}
	if _, err := c.Put(ctx, "", "x"); !errors.Is(err, rpctypes.ErrEmptyKey) {
		t.Errorf("error for an empty key: %v", err)
	}
	if _, err := c.Put(ctx, key(t, "none"), "", clientv3.WithIgnoreValue()); !errors.Is(err, rpctypes.ErrKeyNotFound) {
		t.Errorf("error for ignore_value of a missing key: %v", err)
	}
}

func txn(t *testing.T, s testCluster) {
	c, ctx, k := s.Etcd(t), limited(t), key(t, "k")
	create := func(v string) *clientv3.TxnResponse {
		return must.Get(c.Txn(ctx).If(clientv3.Compare(clientv3.Version(k), "=", 0)).
			Then(clientv3.OpPut(k, v), clientv3.OpGet(k)).Else(clientv3.OpGet(k)).Commit())(t)
	}
	first, second := create("one"), create("two")
	if kv := first.Responses[1].GetResponseRange().Kvs; !first.Succeeded || len(kv) != 1 || string(kv[0].Value) != "one" || kv[0].ModRevision != first.Header.Revision {
		t.Errorf("a get does not see an earlier put of its transaction: %v", first)
	}
	if second.Succeeded || string(second.Responses[0].GetResponseRange().Kvs[0].Value) != "one" || second.Header.Revision != first.Header.Revision {
		t.Errorf("wrong answer to the second create: %v", second)
	}
	nested := must.Get(c.Txn(ctx).If(clientv3.Compare(clientv3.Value(k), "=", "one")).Then(
		clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(k), "=", first.Header.Revision)},
			[]clientv3.Op{clientv3.OpPut(k, "nested")}, nil),
		clientv3.OpDelete(key(t, "none")),
	).Commit())(t)
	if !nested.Succeeded || !nested.Responses[0].GetResponseTxn().Succeeded || nested.Header.Revision != first.Header.Revision+1 {
		t.Errorf("wrong answer to a nested transaction: %v", nested)
	}
	for _, x := range []struct {
		cmp  clientv3.Cmp
		want bool
	}{
		{clientv3.Compare(clientv3.Value(k), "=", "nested"), true},
		{clientv3.Compare(clientv3.Value(k), ">", "nestes"), false},
		// A missing key has no value, so each comparison is false.
		{clientv3.Compare(clientv3.Value(key(t, "none")), "!=", "x"), false},
		{clientv3.Compare(clientv3.Version(k), "=", 2), true},
		{clientv3.Compare(clientv3.LeaseValue(key(t, "none")), ">", 0), false},
		{clientv3.Compare(clientv3.Version(key(t, "")), ">", 1).WithPrefix(), true},
		{clientv3.Compare(clientv3.CreateRevision(key(t, "")), "<", first.Header.Revision).WithPrefix(), false},
	} {
		// A read makes the transaction linearizable. Without one it is answered from the state of
		// one member.
		if got := must.Get(c.Txn(ctx).If(x.cmp).Then(clientv3.OpGet(k)).Else(clientv3.OpGet(k)).Commit())(t); got.Succeeded != x.want {
			t.Errorf("%v: %v", x.cmp, got.Succeeded)
		}
	}
	var many []clientv3.Op
	for i := range 129 {
		many = append(many, clientv3.OpPut(key(t, fmt.Sprint(i)), ""))
	}
	if _, err := c.Txn(ctx).Then(many...).Commit(); !errors.Is(err, rpctypes.ErrTooManyOps) {
		t.Errorf("error for 129 operations: %v", err)
	}
	must.Get(c.Txn(ctx).Then(many[:128]...).Commit())(t)
}

// cancelledReads ends large reads at different moments, by a deadline or a cancellation. Each must return that error,
// or its whole answer if that was faster.
func cancelledReads(t *testing.T, s testCluster) {
	const keys = 5000
	c, ctx := s.Etcd(t), limited(t)
	load(t, c, keys, func(i int) string { return key(t, fmt.Sprintf("%05d", i)) }, strings.Repeat("v", 500))
	full := clientv3.OpGet(key(t, ""), clientv3.WithPrefix(), clientv3.WithSerializable())
	read := func(ctx context.Context) error {
		r, err := c.Txn(ctx).Then(full, full).Commit()
		if err == nil && len(r.Responses[1].GetResponseRange().Kvs) != keys {
			t.Errorf("the transaction returned %d keys", len(r.Responses[1].GetResponseRange().Kvs))
		}
		return err
	}
	cut := false
	for i := range 60 {
		short, cancel := context.WithTimeout(ctx, time.Duration(i%6)*500*time.Microsecond)
		err := read(short)
		cancel()
		cut = cut || err != nil
		if err != nil && !errors.Is(err, context.DeadlineExceeded) && !strings.Contains(err.Error(), "deadline") {
			t.Errorf("unexpected error of an expired read: %v", err)
		}

		short, cancel = context.WithCancel(ctx)
		time.AfterFunc(time.Duration(i)*time.Millisecond/3, cancel)
		if err := read(short); err != nil && !errors.Is(err, context.Canceled) && status.Code(err) != codes.Canceled {
			t.Errorf("unexpected error of a cancelled read: %v", err)
		}
	}
	if !cut {
		t.Error("no read was cut short")
	}
	if got := must.Get(c.Get(ctx, key(t, ""), clientv3.WithPrefix(), clientv3.WithCountOnly()))(t); got.Count != keys {
		t.Errorf("there are %d keys afterwards, want %d", got.Count, keys)
	}
}

// streams reads with RangeStream and etcd's client. The chunks together must be the range at one
// revision.
func streams(t *testing.T, s testCluster) {
	c, ctx := s.Etcd(t), limited(t)
	value := strings.Repeat("v", 2000)
	for i := 0; i < 3000; i += 100 {
		var ops []clientv3.Op
		for n := range 100 {
			ops = append(ops, clientv3.OpPut(key(t, fmt.Sprintf("%05d", i+n)), value))
		}
		must.Get(c.Txn(ctx).Then(ops...).Commit())(t)
	}
	want := must.Get(c.Get(ctx, key(t, ""), clientv3.WithPrefix()))(t)
	chunks, n, last := 0, 0, int64(0)
	for chunk := range must.Get(c.GetStream(ctx, key(t, ""), clientv3.WithPrefix()))(t) {
		if err := chunk.Err(); err != nil {
			t.Fatal(err)
		}
		for _, kv := range chunk.Kvs {
			if n >= len(want.Kvs) || string(kv.Key) != string(want.Kvs[n].Key) || string(kv.Value) != value {
				t.Fatalf("unexpected pair %d: %s", n, kv.Key)
			}
			n++
		}
		chunks++
		if chunk.Header != nil {
			last = chunk.Header.Revision
			if chunk.Count != 3000 || chunk.More {
				t.Errorf("the last chunk has count %d and more %v", chunk.Count, chunk.More)
			}
		}
	}
	if n != 3000 || chunks < 2 || last != want.Header.Revision {
		t.Errorf("%d pairs in %d chunks at revision %d, want revision %d", n, chunks, last, want.Header.Revision)
	}
	whole, err := clientv3.GetStreamToGetResponse(must.Get(c.GetStream(ctx, key(t, ""), clientv3.WithPrefix(), clientv3.WithLimit(700)))(t))
	if err != nil || len(whole.Kvs) != 700 || !whole.More || whole.Count != 3000 {
		t.Errorf("with a limit of 700: error %v, %d pairs", err, len(whole.Kvs))
	}
	if _, err := clientv3.GetStreamToGetResponse(must.Get(c.GetStream(ctx, key(t, ""), clientv3.WithRev(last+1000)))(t)); !errors.Is(err, rpctypes.ErrFutureRev) {
		t.Errorf("error for a future revision: %v", err)
	}
	// Package client reads the same stream.
	scan := must.Get(s.Native(t).Scan(ctx, key(t, ""), nativePrefix))(t)
	n = 0
	for kv, err := range scan.All() {
		if err != nil || string(kv.Key) != string(want.Kvs[n].Key) {
			t.Fatalf("pair %d: %v %v", n, kv, err)
		}
		n++
	}
	if n != 3000 {
		t.Errorf("package client scans %d pairs", n)
	}
}

// memberCalls checks the status and list of members, the alarms, and a transfer of leadership.
func memberCalls(t *testing.T, s testCluster) {
	c, ctx := s.Etcd(t), limited(t)
	must.Get(c.Put(ctx, key(t, "k"), "v"))(t)
	members := must.Get(c.MemberList(ctx))(t).Members
	if len(members) != s.Size() {
		t.Fatalf("%d members", len(members))
	}
	var leader uint64
	var leads string
	for _, url := range s.Endpoints() {
		st := must.Get(c.Status(ctx, url))(t)
		if !strings.HasPrefix(st.Version, "3.") || st.Leader == 0 || st.RaftIndex == 0 || st.DbSize == 0 || st.IsLearner {
			t.Errorf("status of %s: %v", url, st)
		}
		if st.Leader == st.Header.MemberId {
			leader, leads = st.Leader, url
		}
	}
	for _, m := range members {
		if m.ID != leader {
			alone := singleEndpoint(t, s, leads)
			must.Get(alone.MoveLeader(ctx, m.ID))(t)
			if st := must.Get(c.Status(ctx, leads))(t); st.Leader != m.ID {
				t.Errorf("after the transfer the leader is %x, want %x", st.Leader, m.ID)
			}
			break
		}
	}
	if alarms := must.Get(c.AlarmList(ctx))(t); len(alarms.Alarms) != 0 {
		t.Errorf("alarms: %v", alarms)
	}
}

// singleEndpoint returns a client of the member with this endpoint.
func singleEndpoint(t *testing.T, s testCluster, url string) *clientv3.Client {
	t.Helper()
	for i := range s.Size() {
		if s.Endpoints(i)[0] == url {
			return s.Etcd(t, i)
		}
	}
	t.Fatalf("no member has the endpoint %s", url)
	return nil
}

func compaction(t *testing.T, s testCluster) {
	c, ctx, k := s.Etcd(t), limited(t), key(t, "k")
	old := must.Get(c.Put(ctx, k, "1"))(t).Header.Revision
	must.Get(c.Put(ctx, k, "2"))(t)
	must.Get(c.Put(ctx, k, "3"))(t)
	del := must.Get(c.Delete(ctx, k))(t).Header.Revision
	after := must.Get(c.Put(ctx, k, "4"))(t).Header.Revision
	must.Get(c.Compact(ctx, del, clientv3.WithCompactPhysical()))(t)
	if _, err := c.Get(ctx, k, clientv3.WithRev(old)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("error for a read below the compacted revision: %v", err)
	}
	if _, err := c.Compact(ctx, del); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("error for compacting the same revision twice: %v", err)
	}
	if _, err := c.Compact(ctx, after+1000); !errors.Is(err, rpctypes.ErrFutureRev) {
		t.Errorf("error for compacting a future revision: %v", err)
	}
	catchUp(t, s)
	// Every member must still deliver the deletion at the compacted revision itself.
	for i := range s.Size() {
		events := collect(t, s.Etcd(t, i).Watch(ctx, k, clientv3.WithRev(del)), 2)
		if events[0].Type != clientv3.EventTypeDelete || events[0].Kv.ModRevision != del || events[1].Kv.ModRevision != after {
			t.Errorf("member %d: %v", i, events)
		}
	}
	r := <-c.Watch(ctx, k, clientv3.WithRev(old))
	if !errors.Is(r.Err(), rpctypes.ErrCompacted) || r.CompactRevision != del {
		t.Errorf("a watch below the compacted revision ended with %v, compacted at %d", r.Err(), r.CompactRevision)
	}
	hash := map[uint32]bool{}
	for _, url := range s.Endpoints() {
		h := must.Get(c.HashKV(ctx, url, after))(t)
		hash[h.Hash] = true
		if h.CompactRevision != del {
			t.Errorf("%s is compacted at %d", url, h.CompactRevision)
		}
	}
	if len(hash) != 1 {
		t.Errorf("the members have different hashes: %v", hash)
	}
}

// TestPagesAreTheList reads pages of a list like Kubernetes, beside many
// other keys and while keys change. The pages must be the list at one revision.
func TestPagesAreTheList(t *testing.T) {
	t.Parallel()
	_, c := single(t)
	const pods, limit = 1000, 130
	load(t, c, 20_000, func(i int) string { return fmt.Sprintf("/registry/events/%06d", i) }, "event")
	load(t, c, pods, func(i int) string { return fmt.Sprintf("/registry/pods/%04d", i) }, "pod")
	const prefix = "/registry/pods/"
	whole := must.Get(c.Get(limited(t), prefix, clientv3.WithPrefix()))(t)
	var got []string
	from, end, left := prefix, clientv3.GetPrefixRangeEnd(prefix), int64(pods)
	for more := true; more; {
		page := must.Get(c.Get(limited(t), from, clientv3.WithRange(end), clientv3.WithLimit(limit), clientv3.WithRev(whole.Header.Revision)))(t)
		if more = page.More; page.Count != left || more != (left > limit) {
			t.Fatalf("from %s: count %d, more %t, with %d keys left", from, page.Count, more, left)
		}
		for _, kv := range page.Kvs {
			got = append(got, kv.String())
		}
		left -= int64(len(page.Kvs))
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		must.Get(c.Put(limited(t), prefix+fmt.Sprintf("%04d-new", len(got)+3), "new"))(t)
		must.Get(c.Delete(limited(t), prefix+fmt.Sprintf("%04d", len(got)+5)))(t)
	}
	for i, kv := range whole.Kvs {
		if i >= len(got) || got[i] != kv.String() {
			t.Fatalf("only the first %d of %d keys are equal", i, len(whole.Kvs))
		}
	}
	if len(got) != pods {
		t.Errorf("%d keys, want %d", len(got), pods)
	}
}

// load puts n keys with one value, in large transactions.
func load(t *testing.T, c *clientv3.Client, n int, name func(i int) string, value string) {
	t.Helper()
	const batch = 100 // operations in one transaction
	for i := 0; i < n; i += batch {
		var ops []clientv3.Op
		for j := i; j < min(i+batch, n); j++ {
			ops = append(ops, clientv3.OpPut(name(j), value))
		}
		must.Get(c.Txn(limited(t)).Then(ops...).Commit())(t)
	}
}

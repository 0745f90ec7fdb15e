package apply_test

import (
	"maps"
	"math"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
)

func putTTL(key string, seconds int64) *requestpb.InternalRaftRequest {
	r := put(key, "v", 0)
	r.Put.TtlSeconds = seconds
	return r
}

func namedGrant(id int64, name string) *requestpb.InternalRaftRequest {
	r := grantReq(id, 60)
	r.LeaseGrant.Name = name
	return r
}

// leasesOfKeys returns the lease of each key.
func (r *replica) leasesOfKeys(t *testing.T) map[string]lease.ID {
	r.m.Publish()
	all := map[string]lease.ID{}
	_, err := r.m.KV.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{}, func(row []byte) error {
		kv := new(kvpb.KeyValue)
		err := kv.UnmarshalVT(row)
		all[string(kv.Key)] = lease.ID(kv.Lease)
		return err
	})
	must.OK(t, err)
	return all
}

// Below the level, an entry has the effect that it has in a release that does not know its fields.
func TestLeaseFeaturesNeedTheirLevel(t *testing.T) {
	for level, has := range map[member.Level]bool{member.FailoverLevel: false, member.LeaseLevel: true} {
		r := newReplica(t)
		r.do(raise(level, testOrigin))
		r.do(putTTL("ttl", 5))
		r.do(putTTL("negative", -5))
		r.do(putTTL("huge", math.MaxInt64))
		keys := r.leasesOfKeys(t)
		huge, _ := r.m.Leases.Get(keys["huge"])
		if (keys["ttl"] != 0) != has || keys["negative"] != 0 || (huge.TTL == lease.MaxTTL) != has {
			t.Errorf("level %d: leases %v", level, keys)
		}
		for id, term := range map[int64]uint64{1: 0, 2: 1} { // by a client, and by the leader's clock
			r.do(namedGrant(id, "ann"))
			if named := r.m.Leases.Details(lease.ID(id)).Name == "ann"; named != has {
				t.Errorf("level %d: name stored: %v", level, named)
			}
			r.do(put("k", "v", id))
			e := r.append(1, revoke(id, term)).Events[0]
			r.m.Publish()
			must.OK(t, r.m.KV.History(e.Rev.Main, e.Rev.Main, func(old mvcc.Event) bool {
				if want := has && term != 0; e.Expired != want || old.Expired != want {
					t.Errorf("level %d, term %d: expired is %v, and %v in the history", level, term, e.Expired, old.Expired)
				}
				return true
			}))
		}
	}
}

// After any writes and crashes, the leases are exactly those of the keys, and each has the TTL of its put. The changes
// in the results lead to the same leases.
func TestImplicitLeasesAgainstModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	r := newReplica(t)
	r.do(raise(member.LeaseLevel, testOrigin))
	model, reported := map[string]int64{}, map[lease.ID]bool{} // the TTL of each key; the leases that exist
	for range 1000 {
		res := r.append(1, drawTTLWrite(rng, model, r.leasesOfKeys(t)))
		must.OK(t, res.Err)
		for _, c := range res.Leases {
			if reported[c.Lease.ID] = c.Op != lease.Revoked; c.Op == lease.Revoked {
				delete(reported, c.Lease.ID)
			}
		}
		switch rng.IntN(100) {
		case 0:
			must.OK(t, r.m.Commit(true))
		case 1:
			r.crash()
		}
		ttls, used := map[string]int64{}, map[lease.ID]bool{}
		for key, id := range r.leasesOfKeys(t) {
			l, ok := r.m.Leases.Get(id)
			if ttls[key] = l.TTL; ok {
				used[id] = true
			}
		}
		if !maps.Equal(ttls, model) || !maps.Equal(used, reported) || len(used) != r.m.Leases.Len() {
			t.Fatalf("after %v: TTLs %v, want %v; leases of keys %v, reported %v, all %v", res.Request, ttls, model, used, reported, r.m.Leases.List())
		}
	}
}

// drawTTLWrite draws a request, and applies it to the model.
func drawTTLWrite(rng *rand.Rand, model map[string]int64, leases map[string]lease.ID) *requestpb.InternalRaftRequest {
	keys := []string{"a", "b", "c", "d"}
	rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	key, other, ttl := keys[0], keys[1], 1+rng.Int64N(1000)
	_, exists := model[key]
	switch id, n := leases[key], rng.IntN(10); {
	case n == 0:
		delete(model, key)
		return &requestpb.InternalRaftRequest{DeleteRange: &rpcpb.DeleteRangeRequest{Key: []byte(key)}}
	case n == 1:
		model[key] = 0
		return put(key, "v", 0)
	case n == 2 && exists:
		return &requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte(key), IgnoreLease: true}}
	case n == 3 && exists:
		model[key] = ttl
		return &requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte(key), IgnoreValue: true, TtlSeconds: ttl}}
	case n == 4 && id != 0:
		maps.DeleteFunc(model, func(k string, _ int64) bool { return leases[k] == id })
		return revoke(int64(id), 1)
	case n == 5 && id != 0: // two keys share the lease
		model[other] = model[key]
		return put(other, "v", int64(id))
	case n == 6: // the lease passes to another key within a transaction
		model[other], model[key] = model[key], ttl
		txn := new(rpcpb.TxnRequest)
		for _, p := range []*rpcpb.PutRequest{putTTL(key, ttl).Put, put(other, "v", int64(id)).Put} {
			txn.Success = append(txn.Success, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: p}})
		}
		return &requestpb.InternalRaftRequest{Txn: txn}
	}
	model[key] = ttl
	return putTTL(key, ttl)
}

// A client may have taken the id that a put would choose.
func TestImplicitLeaseFindsFreeID(t *testing.T) {
	idOfPut := func(taken lease.ID) lease.ID {
		r := newReplica(t)
		r.do(raise(member.LeaseLevel, testOrigin))
		r.do(grantReq(int64(taken), 60))
		r.do(putTTL("k", 5))
		return r.leasesOfKeys(t)["k"]
	}
	first := idOfPut(1)
	if again, other := idOfPut(1), idOfPut(first); again != first || other == first || other <= 0 {
		t.Errorf("ids %x, %x, and %x if the first is taken", first, again, other)
	}
}

// A successor for an earlier release has the rows that this release would write.
func TestLowerLevelDropsDetails(t *testing.T) {
	r := newReplica(t)
	r.do(raise(member.LeaseLevel, testOrigin))
	r.do(namedGrant(1, "ann"))
	r.do(putTTL("k", 5))
	must.OK(t, r.m.SetClock(apply.ShortClock))
	must.OK(t, r.m.Found(9, 1, []member.Member{{ID: 1}}, true))
	r.close()
	r.open()
	id := r.leasesOfKeys(t)["k"]
	if l, _ := r.m.Leases.Get(id); l.TTL != 5 || r.m.Leases.Details(id).Implicit || r.m.Leases.Details(1).Name != "" {
		t.Errorf("lease %v with %+v; the named one has %+v", l, r.m.Leases.Details(id), r.m.Leases.Details(1))
	}
}

// An earlier release proposes and ignores a field that has the number of the TTL, but another type.
func TestForeignFieldIsIgnored(t *testing.T) {
	tag := func(typ protowire.Type) []byte { return protowire.AppendTag(nil, 100, typ) }
	r := newReplica(t)
	r.do(raise(member.LeaseLevel, testOrigin))
	for name, field := range map[string][]byte{
		"text":     protowire.AppendString(tag(protowire.BytesType), "x"),
		"fixed":    protowire.AppendFixed32(tag(protowire.Fixed32Type), 5),
		"group":    protowire.AppendTag(tag(protowire.StartGroupType), 7, protowire.EndGroupType),
		"long tag": {0xa2, 0x86, 0x80, 0x00, 0},
	} {
		plain, inner := put(name, "v", 0), put(name+" in a transaction", "v", 0).Put
		plain.Put.ProtoReflect().SetUnknown(field)
		inner.ProtoReflect().SetUnknown(field)
		r.do(plain)
		txn := &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestPut{RequestPut: inner}}}}
		r.do(&requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: txn}}}}})
	}
	r.crash()
	if keys := r.leasesOfKeys(t); len(keys) != 8 || r.m.Leases.Len() != 0 {
		t.Errorf("keys and leases: %v", keys)
	}
}

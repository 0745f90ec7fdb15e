package groupkeys

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/coordd/coordd/api/kvpb"
)

func TestName(t *testing.T) {
	for key, want := range map[string]string{
		"a/b.group/instances/lease-1f": "a/b", "a.group/b.group/claims/4/3": "a.group/b",
		"a.group/instances/lease-2": "", "a.group/claims/4/4": "", "a.group/claims/04/1": "",
		"a.group/claims/10001/1": "", "claims/4/1": "",
	} {
		if name, ok := Name(key, 0x1f); ok != (want != "") || ok && name != want {
			t.Errorf("%s: got %q, %v, want %q", key, name, ok, want)
		}
	}
}

func TestChangesLeadToTheStateOfTheirPairs(t *testing.T) {
	p, random := Of("g"), rand.New(rand.NewPCG(1, 0))
	keys := []string{p.Entry(1), p.Entry(2), p.Claim(2, 0), p.Claim(2, 1), p.Claim(2, 2), p.Claim(3, 0), p.Claim(-3, -1), p.Claims()}
	values := []string{`{"shards":2,"record":1}`, `{"waits":3,"record":1}`, `{"shards":-1,"record":1}`, `{"shards":99999999999,"record":1}`, ""}
	got, pairs := p.Read(nil), map[string]*kvpb.KeyValue{}
	for rev := range int64(2000) {
		key := keys[random.IntN(len(keys))]
		kv := &kvpb.KeyValue{Key: []byte(key), ModRevision: rev}
		if random.IntN(3) > 0 {
			kv.Value, kv.Lease = []byte(values[random.IntN(len(values))]), random.Int64N(3)
			kv.CreateRevision, kv.Version = rev, pairs[key].GetVersion()+1
		}
		pairs[key] = kv
		got.Apply(kv)
		if len(got.Instances) == 0 {
			got.Instances = nil
		}
		if want := p.Read(slices.Collect(maps.Values(pairs))); !reflect.DeepEqual(got, want) || len(got.Unowned()) > 2 {
			t.Fatalf("revision %d: got %+v, want %+v", rev, got, want)
		}
	}
}

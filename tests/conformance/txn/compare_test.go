// Package txn tests transactions.
package txn

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestMain(m *testing.M) { target.Main(m) }

const (
	eq = pb.Compare_EQUAL
	ne = pb.Compare_NOT_EQUAL
	gt = pb.Compare_GREATER
	lt = pb.Compare_LESS
)

// holds says which results are right for an actual number or string relative to the given one: -1
// less, 0 equal, 1 greater.
func holds(result pb.Compare_CompareResult, order int) bool {
	switch result {
	case eq:
		return order == 0
	case ne:
		return order != 0
	case gt:
		return order > 0
	default:
		return order < 0
	}
}

// Every target and result compares the key's actual field with the given one.
func TestCompareEveryTargetAndResult(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	id := r.Grant(1000, 60)
	create := r.Set("k", "m")
	mod := r.SetLease("k", "m", id)
	for _, result := range []pb.Compare_CompareResult{eq, ne, gt, lt} {
		for order := -1; order <= 1; order++ {
			d := int64(-order) // the given field is the actual one plus d
			for name, cmp := range map[string]*pb.Compare{
				"version": target.CmpVersion("k", result, 2+d),
				"create":  target.CmpCreate("k", result, create+d),
				"mod":     target.CmpMod("k", result, mod+d),
				"value":   target.CmpValue("k", result, string(rune('m'+d))),
				"lease":   target.CmpLease("k", result, id+d),
			} {
				x := r.Do(&pb.TxnRequest{Compare: []*pb.Compare{cmp}})
				if want := holds(result, order); x.Succeeded != want {
					t.Errorf("%s %v, actual field %+d of the given: %v, want %v", name, result, order, x.Succeeded, want)
				}
			}
		}
	}
}

// Values compare as bytes, a longer one after its prefix.
func TestCompareValueBytes(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("k", "b")
	for _, x := range []struct {
		result pb.Compare_CompareResult
		value  string
		want   bool
	}{
		{gt, "", true}, {gt, "a\xff", true}, {lt, "b\x00", true}, {lt, "ba", true},
		{lt, "\xff", true}, {gt, "b", false}, {lt, "b", false}, {eq, "B", false}, {ne, "b ", true},
	} {
		got := r.Do(&pb.TxnRequest{Compare: []*pb.Compare{target.CmpValue("k", x.result, x.value)}}).Succeeded
		if got != x.want {
			t.Errorf("value b %v %q: %v", x.result, x.value, got)
		}
	}
	r.Set("k", "")
	for result, want := range map[pb.Compare_CompareResult]bool{eq: true, ne: false, gt: false, lt: false} {
		if got := r.Do(&pb.TxnRequest{Compare: []*pb.Compare{target.CmpValue("k", result, "")}}).Succeeded; got != want {
			t.Errorf("empty value %v empty: %v", result, got)
		}
	}
}

// A missing key has all its numbers zero, and no compare of its value holds.
func TestCompareMissingKey(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("gone", "")
	r.Del("gone", "")
	for _, key := range []string{"none", "gone"} {
		for _, result := range []pb.Compare_CompareResult{eq, ne, gt, lt} {
			for order := -1; order <= 1; order++ {
				d := int64(-order)
				for name, cmp := range map[string]*pb.Compare{
					"version": target.CmpVersion(key, result, d),
					"create":  target.CmpCreate(key, result, d),
					"mod":     target.CmpMod(key, result, d),
					"lease":   target.CmpLease(key, result, d),
				} {
					x := r.Do(&pb.TxnRequest{Compare: []*pb.Compare{cmp}})
					if want := holds(result, order); x.Succeeded != want {
						t.Errorf("%s: %s %v, given %d: %v, want %v", key, name, result, d, x.Succeeded, want)
					}
				}
			}
			for _, v := range []string{"", "x"} {
				if r.Do(&pb.TxnRequest{Compare: []*pb.Compare{target.CmpValue(key, result, v)}}).Succeeded {
					t.Errorf("%s: value %v %q holds on a missing key", key, result, v)
				}
			}
		}
	}
}

// A compare over an interval holds when it holds for every key in it; an empty interval is like a
// missing key.
func TestCompareRange(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("k1", "a")
	r.Set("k2", "b")
	r.Set("k2", "b")
	r.Set("m", "c")
	with := func(c *pb.Compare, end string) *pb.Compare {
		c.RangeEnd = []byte(end)
		return c
	}
	for i, x := range []struct {
		cmp  *pb.Compare
		want bool
	}{
		{with(target.CmpVersion("k", gt, 0), "l"), true},
		{with(target.CmpVersion("k", eq, 1), "l"), false},
		{with(target.CmpVersion("k", lt, 3), "l"), true},
		{with(target.CmpValue("k", ne, "a"), "l"), false},
		{with(target.CmpValue("k", lt, "c"), "l"), true},
		{with(target.CmpValue("k", lt, "c"), "\x00"), false}, // m is in it
		{with(target.CmpValue("l", eq, "c"), "\x00"), true},  // only m is in it
		{with(target.CmpVersion("x", eq, 0), "z"), true},
		{with(target.CmpVersion("x", gt, 0), "z"), false},
		{with(target.CmpValue("x", eq, ""), "z"), false},
		{with(target.CmpVersion("z", eq, 0), "a"), true}, // inverted
		{with(target.CmpMod("k", lt, 4), "l"), false},
		{with(target.CmpCreate("k", lt, 4), "l"), true},
	} {
		if got := r.Do(&pb.TxnRequest{Compare: []*pb.Compare{x.cmp}}).Succeeded; got != x.want {
			t.Errorf("case %d, %v: %v, want %v", i, x.cmp, got, x.want)
		}
	}
}

// A compare without a field to compare with takes it as zero or empty.
func TestCompareWithoutField(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("k", "v")
	for _, tg := range []pb.Compare_CompareTarget{pb.Compare_VERSION, pb.Compare_CREATE, pb.Compare_MOD, pb.Compare_VALUE} {
		x := r.Do(&pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("k"), Target: tg, Result: gt}}})
		if !x.Succeeded {
			t.Errorf("%v of an existing key is not greater than nothing", tg)
		}
	}
	if x := r.Do(&pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("k"), Target: pb.Compare_LEASE, Result: eq}}}); !x.Succeeded {
		t.Error("lease of a key without lease does not equal nothing")
	}
}

// All compares must hold; with none the first branch runs.
func TestComparesAreJoined(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("k", "v")
	yes, no := target.CmpVersion("k", eq, 1), target.CmpVersion("k", eq, 2)
	for i, x := range []struct {
		cmps []*pb.Compare
		want bool
	}{
		{nil, true},
		{[]*pb.Compare{yes}, true},
		{[]*pb.Compare{yes, yes}, true},
		{[]*pb.Compare{yes, no}, false},
		{[]*pb.Compare{no, yes}, false},
		{[]*pb.Compare{no, no}, false},
	} {
		rev := r.Rev()
		a := r.Do(&pb.TxnRequest{
			Compare: x.cmps,
			Success: []*pb.RequestOp{target.OpPut("then", fmt.Sprint(i))},
			Failure: []*pb.RequestOp{target.OpPut("else", fmt.Sprint(i)), target.OpGet("k", "")},
		})
		key, n := "then", 1
		if !x.want {
			key, n = "else", 2
		}
		if a.Succeeded != x.want || len(a.Responses) != n || a.Header.Revision != rev+1 {
			t.Errorf("case %d: %v", i, a)
		}
		r.WantValue(key, fmt.Sprint(i))
	}
}

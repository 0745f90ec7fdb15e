package sim

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// This file checks the locks a second time. porcupine searches for an order of acquisitions and
// losses that a plain lock allows. This check does not use the ledger: the time at which a lock was
// lost follows from what its owner did, and from the reported TTL of its lease.

// lockStep is the acquisition or the loss of a lock.
type lockStep struct {
	acquire bool
	token   int64
	mode    lockMode
	by      *claim
}

// lockState contains the holders of a lock and the largest token so far.
type lockState struct {
	holders []int64 // ascending
	mode    lockMode
	last    int64
}

// lockModel returns the specification of one lock.
func lockModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return lockState{} },
		Step: func(s, in, _ any) (bool, any) {
			next, ok := s.(lockState).step(in.(lockStep))
			return ok, next
		},
		Equal: func(a, b any) bool {
			x, y := a.(lockState), b.(lockState)
			return slices.Equal(x.holders, y.holders) && x.mode == y.mode && x.last == y.last
		},
		DescribeOperation: func(in, _ any) string { return in.(lockStep).String() },
	}
}

func (x lockStep) String() string {
	if x.acquire {
		return fmt.Sprintf("%v", x.by)
	}
	return fmt.Sprintf("the end of token %d", x.token)
}

// step acquires or releases the lock. A lock has one holder, or several that share it, and each of
// them releases it once. Tokens must increase, except among holders that share the lock, who may
// learn of it in any order.
func (s lockState) step(x lockStep) (lockState, bool) {
	i, held := slices.BinarySearch(s.holders, x.token)
	next := lockState{slices.Clone(s.holders), s.mode, s.last}
	if !x.acquire {
		if held {
			next.holders = slices.Delete(next.holders, i, i+1)
		}
		return next, held
	}
	if held || len(s.holders) > 0 && (x.mode != s.mode || !x.mode.shared && int64(len(s.holders)) >= x.mode.limit) {
		return s, false
	}
	if x.mode == (lockMode{}) && x.token <= s.last {
		return s, false
	}
	next.holders, next.mode, next.last = slices.Insert(next.holders, i, x.token), x.mode, max(s.last, x.token)
	return next, true
}

// ownership consists of all claims that received the same token of a lock.
type ownership struct {
	first  *claim
	claims []*claim
}

// ownerships returns the ownerships of each lock.
func (b *lockBook) ownerships() map[string][]*ownership {
	out, at := map[string][]*ownership{}, map[string]*ownership{}
	for _, k := range b.claims {
		if !k.known || !k.held {
			continue
		}
		id := fmt.Sprint(k.name, " ", k.token)
		x := at[id]
		if x == nil {
			x = &ownership{first: k}
			at[id] = x
			out[k.name] = append(out[k.name], x)
		}
		x.claims = append(x.claims, k)
		if k.heldAt < x.first.heldAt {
			x.first = k
		}
	}
	return out
}

// ownershipEnd returns the times between which an ownership must have ended. It may end when a
// client releases it, gives up with the same lease or lets the lease end, or when the TTL is over.
// It must have ended when one of these was acknowledged.
func (b *lockBook) ownershipEnd(x *ownership) (from, to time.Duration) {
	to = never
	bond := x.first.lease
	from = bond.alive
	for _, k := range x.claims {
		from = max(from, k.until)
	}
	from = min(from, bond.mayEnd)
	for _, k := range b.claims {
		if k.lease == bond && k.name == x.first.name && (!k.known || !k.held) {
			from = min(from, k.call)
		}
	}
	for _, k := range x.claims {
		if k.method == byStream {
			from = min(from, k.streamEnd, k.lost)
		}
	}
	for _, r := range b.releases {
		if r.key != x.first.key || r.token != 0 && r.token != x.first.token || r.known && r.back < x.first.call {
			continue
		}
		from = min(from, r.call)
		if r.known && r.call >= x.first.heldAt {
			to = min(to, r.back)
		}
	}
	if bond.ended >= x.first.heldAt {
		to = min(to, bond.ended)
	}
	from = max(from, x.first.call)
	return from, max(from, to)
}

// steps returns the operations of one lock for porcupine.
func (b *lockBook) steps(of []*ownership) (ops []porcupine.Operation) {
	for i, x := range of {
		k := x.first
		from, to := b.ownershipEnd(x)
		back := int64(math.MaxInt64)
		if to != never {
			back = int64(to)
		}
		ops = append(ops,
			porcupine.Operation{ClientId: i, Input: lockStep{true, k.token, k.mode, k}, Call: int64(k.call), Return: int64(k.heldAt)},
			porcupine.Operation{ClientId: i, Input: lockStep{false, k.token, k.mode, k}, Call: int64(from), Return: back})
	}
	return ops
}

// linearize checks all locks with porcupine. unsure reports whether it did not finish for some lock
// within its steps.
func (b *lockBook) linearize(atMost int) (broken []Violation, unsure bool) {
	for name, of := range b.ownerships() {
		answer, info := search(lockModel(), b.steps(of), atMost)
		switch answer {
		case porcupine.Illegal:
			broken = append(broken, b.blame(name, b.steps(of), info))
		case porcupine.Unknown:
			unsure = true
		}
	}
	return broken, unsure
}

// blame returns a violation that names the first claim that does not fit into the longest order
// that porcupine found.
func (b *lockBook) blame(name string, ops []porcupine.Operation, info porcupine.LinearizationInfo) Violation {
	longest := []int{}
	for _, partition := range info.PartialLinearizations() {
		for _, order := range partition {
			if len(order) > len(longest) {
				longest = order
			}
		}
	}
	var guilty *claim
	for i, o := range ops {
		k := o.Input.(lockStep)
		if k.acquire && !slices.Contains(longest, i) && (guilty == nil || k.by.heldAt < guilty.heldAt) {
			guilty = k.by
		}
	}
	if guilty == nil {
		return Violation{b.c.now(), fmt.Sprintf("the answers about who holds %s are not linearizable", name)}
	}
	var before []string
	for _, i := range longest[max(0, len(longest)-3):] {
		x := ops[i].Input.(lockStep)
		before = append(before, x.String())
	}
	return Violation{guilty.heldAt, fmt.Sprintf("the answers about who holds %s are not linearizable. The longest possible order ends with: %s. It does not allow: %v", name, strings.Join(before, "; then "), guilty)}
}

package sim

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	once "github.com/coordd/coordd/apply/outcome"
	members "github.com/coordd/coordd/member"
)

// outcomeBytes returns the room for outcomes in a run. In every third one, it is that of a few writes.
func outcomeBytes(seed uint64) uint64 {
	if seed%3 == 0 {
		return 600
	}
	return 0
}

// mayWrite reports whether a request goes through the log.
func (r request) mayWrite() bool {
	return slices.ContainsFunc(slices.Concat(r.then, r.orElse), func(a action) bool { return a.kind != get })
}

// identity draws the id of the next write. ok is false if the cluster offers none.
func (k *client) identity(offer *coorddpb.BeginResponse) (id once.ID, ok bool) {
	k.writes++
	if k.rng.IntN(3) == 0 {
		return once.ID{Key: fmt.Sprint(k.id, ".", k.writes)}, true
	}
	return once.ID{Write: &coorddpb.WriteID{
		Client: uint64(k.id), Slot: k.rng.Uint64N(3), Sequence: k.writes, Origin: offer.GetOrigin(), Since: offer.GetIndex(),
	}}, offer.GetOrigin() != 0
}

// repeat sends a write to one member after the other, as if answers were lost. Further copies of it arrive late. The
// history gets one op for all of them, so the other checks notice a write that has run twice. All answers must be equal.
func (k *client) repeat(r request, id once.ID) *op {
	o := &op{client: k.id, call: k.c.now(), req: r, err: errLate}
	for range k.rng.IntN(3) {
		k.sendLate(r, id)
	}
	for range 2 + k.rng.IntN(2) {
		m, n, life := k.c.pick(k.rng)
		if n == nil {
			break
		}
		try := &op{client: k.id, member: m, node: n, call: o.call, req: r}
		ctx, cancel := within(k.c.stop, life, time.Duration(1+k.rng.IntN(2000))*time.Millisecond)
		k.c.waitResumed(ctx, m)
		try.err = try.run(once.NewContext(ctx, id), n)
		k.c.waitResumed(ctx, m)
		try.known = try.err == nil && ctx.Err() == nil
		cancel()
		switch {
		case errors.Is(try.err, errs.ErrOutcomeDropped):
			k.c.reached(outcomeDropped)
		case !try.known:
		case n.FormatLevel() < members.FailoverLevel:
			k.c.violate("a write with an id was accepted at format level %d: %v", n.FormatLevel(), try)
		case o.known && (try.rev != o.rev || try.succeeded != o.succeeded || !reflect.DeepEqual(try.results, o.results)):
			k.c.violate("a write has two results: %v, and %v", o, try)
		case o.known:
			k.c.reached(writeRepeated)
		default:
			o, try.back = try, k.c.now()
		}
		pause(k.c.stop, time.Duration(k.rng.ExpFloat64()*float64(k.c.shape.think)/4))
	}
	if !o.known {
		o.back = k.c.now()
	}
	k.c.record(o)
	return o
}

// sendLate sends a copy of a write some time later. Nobody gets its answer.
func (k *client) sendLate(r request, id once.ID) {
	delay, at := time.Duration(k.rng.ExpFloat64()*float64(2*time.Second)), k.rng.IntN(1<<20)
	k.c.wg.Go(func() {
		pause(k.c.stop, delay)
		all := k.c.all()
		n, life := all[at%len(all)].live()
		if n == nil || k.c.stop.Err() != nil {
			return
		}
		ctx, cancel := within(k.c.stop, life, time.Second)
		defer cancel()
		if errors.Is((&op{req: r}).run(once.NewContext(ctx, id), n), errs.ErrOutcomeDropped) {
			k.c.reached(outcomeDropped)
		}
	})
}

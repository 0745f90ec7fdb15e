package typed_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// In the model, each write has a new positive number as its value. These stand for the other states of a key.
const (
	missing = 0
	invalid = -1
)

const (
	space    = "app/"
	valueKey = "value"
	prefix   = "map/"
	initial  = 1 << 20
)

// world is a member that can restart, with a Value and a Map of a user who may use only their keys.
type world struct {
	t      *testing.T
	ctx    context.Context
	random *rand.Rand
	dir    string
	node   *embed.Node
	dial   atomic.Pointer[embed.Node] // nil while the user cannot connect
	user   *client.Client

	value     *typed.Value[int]
	m         *typed.Map[int]
	nextValue func() (int, error)
	nextMap   func() (typed.Changes[int], error)

	model map[string]int // by key in the namespace
	last  int            // the latest value
}

func (w *world) start() {
	cfg := embed.NewTestConfig(w.dir)
	cfg.BcryptCost, cfg.Logger = 4, zap.NewNop()
	var err error
	w.node, err = embed.Start(w.ctx, cfg)
	must.OK(w.t, err)
	must.OK(w.t, w.node.WaitReady(w.ctx))
}

// check fails the test if a call has failed.
func (w *world) check(_ any, err error) {
	w.t.Helper()
	must.OK(w.t, err)
}

func newWorld(t *testing.T, seed uint64) *world {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx, random: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir(), model: map[string]int{}}
	w.start()
	t.Cleanup(func() { must.OK(t, w.node.Close()) })
	w.dial.Store(w.node)
	users := w.node.Client().Users()
	for _, name := range []string{"root", "app"} {
		w.check(users.Add(ctx, name, "secret"))
		w.check(users.AddRole(ctx, name))
		w.check(users.GrantRole(ctx, name, name))
	}
	w.check(users.Grant(ctx, "app", client.PermitReadWrite, space+valueKey))
	w.check(users.Grant(ctx, "app", client.PermitReadWrite, space+prefix, client.WithPrefix()))
	w.check(users.Enable(ctx))

	var err error
	w.user, err = client.New([]string{"node:2379"}, namespace.Option(space), client.WithCredentials("app", "secret"),
		client.WithDialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			if n := w.dial.Load(); n != nil {
				return n.Dialer()(ctx, address)
			}
			return nil, errors.New("cut off")
		}))
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, w.user.Close()) })
	w.value, w.m = typed.NewValue(w.user, valueKey, initial), typed.NewMap[int](w.user, prefix)
	return w
}

func (w *world) key() string {
	return []string{valueKey, prefix, prefix + "a", prefix + "b", prefix + "b/c"}[w.random.IntN(5)]
}

// writeRaw changes some keys in one transaction of the member's own client, and returns their new states.
func (w *world) writeRaw() map[string]int {
	changed := map[string]int{}
	ops := []client.Op{client.OpPut(space+valueKey+"2", "beside"), client.OpPut(prefix+"a", "outside")}
	for range 1 + w.random.IntN(3) {
		key := w.key()
		if _, twice := changed[key]; twice {
			continue
		}
		switch kind := w.random.IntN(4); {
		case kind == 0:
			changed[key] = invalid
			ops = append(ops, client.OpPut(space+key, []string{"", "{", `"text"`}[w.random.IntN(3)]))
		case kind == 1 && w.model[key] != missing:
			changed[key] = missing
			ops = append(ops, client.OpDelete(space+key))
		default:
			w.last++
			changed[key] = w.last
			ops = append(ops, client.OpPut(space+key, strconv.Itoa(w.last)))
		}
	}
	w.check(w.node.Client().Txn(w.ctx).Then(ops...).Commit())
	maps.Copy(w.model, changed)
	return changed
}

// writeTyped changes at most one key through the Value or the Map, and returns its new state.
func (w *world) writeTyped() map[string]int {
	key := w.key()
	name, inMap := strings.CutPrefix(key, prefix)
	w.last++
	now, seen := w.last, invalid
	set := func(n *int) error {
		seen, *n = *n, now
		return nil
	}
	switch kind := w.random.IntN(3); {
	case kind == 0 && inMap:
		must.OK(w.t, w.m.Delete(w.ctx, name))
		if now = missing; w.model[key] == missing {
			return nil
		}
	case kind == 1 && inMap:
		must.OK(w.t, w.m.Put(w.ctx, name, now))
	case kind == 1:
		must.OK(w.t, w.value.Put(w.ctx, now))
	default:
		var err error
		if inMap {
			_, err = w.m.Update(w.ctx, name, set)
		} else {
			_, err = w.value.Update(w.ctx, set)
		}
		if w.want("Update", key, seen, err); err != nil {
			return nil
		}
	}
	w.model[key] = now
	return map[string]int{key: now}
}

// want compares a value or an error with the model.
func (w *world) want(call, key string, got int, err error) {
	w.t.Helper()
	want := w.model[key]
	if want == missing && key == valueKey {
		want = initial
	}
	if bad, ok := errors.AsType[*typed.DecodeError](err); ok && bad.Key == key {
		got, err = invalid, nil
	}
	if got != want || err != nil {
		w.t.Fatalf("%s of %q: got %d, %v, want %d", call, key, got, err, want)
	}
}

// wantReads compares all reads with the model.
func (w *world) wantReads() {
	n, err := w.value.Get(w.ctx)
	w.want("Get", valueKey, n, err)
	all, allErr := w.m.All(w.ctx)
	valid, anyInvalid := map[string]int{}, false
	for key, state := range w.model {
		if name, inMap := strings.CutPrefix(key, prefix); inMap {
			n, exists, err := w.m.Get(w.ctx, name)
			if w.want("Get", key, n, err); exists != (state != missing) {
				w.t.Fatalf("%q exists: %v", key, exists)
			}
			if anyInvalid = anyInvalid || state == invalid; state > 0 {
				valid[name] = state
			}
		}
	}
	if !maps.Equal(all, valid) || (allErr != nil) != anyInvalid {
		w.t.Fatalf("All: got %v, %v, want %v", all, allErr, w.model)
	}
}

// wantYields checks that the watches yield exactly these changes. first means that they have just begun.
func (w *world) wantYields(changed map[string]int, first bool) {
	if _, ok := changed[valueKey]; ok || first {
		n, err := w.nextValue()
		w.want("Watch", valueKey, n, err)
	}
	want := typed.Changes[int]{Put: map[string]int{}}
	for _, key := range slices.Sorted(maps.Keys(changed)) {
		switch name, inMap := strings.CutPrefix(key, prefix); {
		case !inMap:
		case changed[key] == invalid:
			_, err := w.nextMap()
			w.want("Watch", key, 0, err)
		case changed[key] != missing:
			want.Put[name] = changed[key]
		case !first:
			want.Deleted = append(want.Deleted, name)
		}
	}
	if first || len(want.Put)+len(want.Deleted) > 0 {
		got, err := w.nextMap()
		if err != nil || !maps.Equal(got.Put, want.Put) || !slices.Equal(got.Deleted, want.Deleted) {
			w.t.Fatalf("Watch: got %+v, %v, want %+v", got, err, want)
		}
	}
}

// watch begins new watches.
func (w *world) watch() {
	w.nextValue, w.nextMap = pull(w.t, w.value.Watch(w.ctx)), pull(w.t, w.m.Watch(w.ctx))
	w.wantYields(w.model, true)
}

// outage restarts the member, and changes keys before the user can connect again. After a compaction,
// the watches must yield the net effect, and otherwise each change.
func (w *world) outage(compact bool) {
	synctest.Wait()
	w.dial.Store(nil)
	must.OK(w.t, w.node.Close())
	w.start()
	before, net := maps.Clone(w.model), map[string]int{}
	var writes []map[string]int
	for range w.random.IntN(5) {
		writes = append(writes, w.writeRaw())
		maps.Copy(net, writes[len(writes)-1])
	}
	if compact {
		r, err := w.node.Client().Put(w.ctx, "other", "")
		must.OK(w.t, err)
		w.check(w.node.Client().Compact(w.ctx, r.Header.Revision))
		maps.DeleteFunc(net, func(key string, state int) bool { return state == missing && before[key] == missing })
		writes = []map[string]int{net}
	}
	w.dial.Store(w.node)
	time.Sleep(10 * time.Second) // until the caches have connected
	w.model = before
	for _, changed := range writes {
		maps.Copy(w.model, changed)
		w.wantYields(changed, false)
	}
}

func TestAgainstModel(t *testing.T) {
	testenv.SkipLong(t)
	seed := testenv.SeedOr(t, 0)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed)
		w.watch()
		for step := range 300 {
			switch {
			case step == 150:
				w.watch() // from a state with keys
			case step%25 == 24:
				w.outage(w.random.IntN(3) > 0)
			case w.random.IntN(2) == 0:
				w.wantYields(w.writeRaw(), false)
			default:
				w.wantYields(w.writeTyped(), false)
			}
			w.wantReads()
		}

		w.check(w.node.Client().Users().RevokeRole(w.ctx, "app", "app"))
		_, err := w.nextValue()
		wantIs(t, err, errs.ErrPermissionDenied)
		_, err = w.nextMap()
		wantIs(t, err, errs.ErrPermissionDenied)
	})
}

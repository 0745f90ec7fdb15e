package typed_test

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/internal/test/must"
)

var _ map[typed.Map[[]int]]bool // a Map is comparable

func TestMapOptions(t *testing.T) {
	ctx, c := start(t)
	errHost, reports := errors.New("no host"), 0
	m := typed.NewMap[backend](c, "m/").WithValidation(func(b backend) error {
		if b.Host == "" {
			return errHost
		}
		return nil
	}).WithUnknownKept(func(error) { reports++ }).WithStrictUTF8().WithDefaults(backend{Port: 80})
	for key, stored := range map[string]string{
		"a": `{"Host":"a","N":1}`, "b": `{"Host":"b","Port":0,"N":1}`, "empty": `{}`, "latin": "{\"Host\":\"\xe9\"}",
	} {
		_, err := c.Put(ctx, "m/"+key, stored)
		must.OK(t, err)
	}
	for range 2 {
		all, err := m.All(ctx)
		wantIs(t, err, errHost)
		if !maps.Equal(all, map[string]backend{"a": {"a", 80}, "b": {"b", 0}}) || reports != 2 {
			t.Errorf("got %v after %d reports", all, reports)
		}
	}
	if b, exists, err := m.Get(ctx, "new"); b.Port != 80 || exists || err != nil {
		t.Errorf("got %v, %v, %v", b, exists, err)
	}
	wantIs(t, m.Put(ctx, "new", backend{}), errHost)
	for _, key := range []string{"a", "new"} {
		if b, err := m.Update(ctx, key, func(b *backend) error { b.Host = "x"; return nil }); err != nil || b.Port != 80 {
			t.Errorf("%s: got %v, %v", key, b, err)
		}
	}
	_, _, err := m.WithUnknownRefused().Get(ctx, "a")
	wantText(t, err, `unknown fields ["N"]`)
	for _, err := range typed.NewMap[time.Time](c, "m/").WithUnknownRefused().Watch(ctx) {
		wantText(t, err, "decodes itself")
	}
}

func TestFencedWrites(t *testing.T) {
	ctx, c := start(t)
	all := typed.NewMap[int](c, "m/")
	m, v, always := all, typed.NewValue(c, "m/v", 0), client.KeyMissing("other")
	write := func(n int, want error) {
		must.OK(t, all.Put(ctx, "deleted", n))
		wantIs(t, m.Put(ctx, "put", n, client.WithTTL(time.Hour)), want)
		wantIs(t, m.Delete(ctx, "deleted"), want)
		wantIs(t, v.Put(ctx, n), want)
		_, err := m.Update(ctx, "updated", increment, always)
		wantIs(t, err, want)
		if _, exists, err := m.Get(ctx, "deleted"); err != nil || exists != (want != nil) {
			t.Errorf("the deleted key exists: %v, %v", exists, err)
		}
	}
	must.OK(t, concurrency.WithLock(ctx, c, "lock", func(ctx context.Context) error {
		m, v = m.If(concurrency.Holds(ctx)).WithDefaults(0), v.If(concurrency.Holds(ctx)).If(always)
		write(1, nil)
		return nil
	}))
	write(2, typed.ErrConditionFailed)
	if got, err := all.All(ctx); err != nil || !maps.Equal(got, map[string]int{"put": 1, "v": 1, "updated": 1, "deleted": 2}) {
		t.Errorf("got %v, %v", got, err)
	}
}

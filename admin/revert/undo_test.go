package revert

import (
	"errors"
	"strings"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
)

// An undo writes only the keys of its revision that nobody has changed since.
func TestUndo(t *testing.T) {
	c := start(t, nil)
	for _, key := range []string{"k/changed", "k/deleted", "k/later", "k/gone", "k/late", "k/other", "l"} {
		c.set(key, "old")
	}
	resp, err := c.other.Txn(c.ctx).Then(
		client.OpPut("k/new", "1"), client.OpPut("k/changed", "1"), client.OpDelete("k/deleted"), client.OpPut("k/later", "1"),
		client.OpDelete("k/gone"), client.OpPut("k/late", "1"), client.OpPut("l", "1"),
	).Commit()
	must.OK(t, err)
	for _, change := range [][2]string{{"k/later", "2"}, {"k/other", "2"}, {"k/more", "2"}, {"k/gone", "2"}, {"k/gone", ""}} {
		c.set(change[0], change[1])
	}
	c.left = map[string]Action{}
	p, err := Prepare(c.ctx, Request{Keys: c.keys, Revision: resp.Header.Revision - 1, Undo: true}, c.observer())
	must.OK(t, err)
	defer p.Close()
	c.set("k/late", "3")
	c.finish(p, map[string]string{"k/changed": "old", "k/deleted": "old", "k/later": "2", "k/late": "3", "k/other": "2", "k/more": "2", "l": "1"},
		map[string]Action{"k/later": Conflict, "k/gone": Conflict, "k/late": Conflict})
}

func TestDryRunKeepsNoValues(t *testing.T) {
	c := start(t, nil)
	c.set("k/a", "old")
	p, err := Prepare(c.ctx, Request{Keys: c.keys, Revision: c.clear(), DryRun: true}, c.observer())
	must.OK(t, err)
	defer p.Close()
	if err := p.Apply(c.ctx, c.observer()); p.Changes() != 1 || p.changes.tail.Len() > 0 || err == nil || len(c.values()) > 0 {
		t.Errorf("%d changes in %d bytes, Apply: %v, keys: %v", p.Changes(), p.changes.tail.Len(), err, c.values())
	}
}

// The names of an undo, and those that change after the base, need a reservation.
func TestReserve(t *testing.T) {
	c := start(t, nil)
	rev := c.set("k/"+strings.Repeat("n", 1000), "new") - 1
	full := errors.New("full")
	reserve := func(bytes int) error {
		if bytes > 1000 {
			return full
		}
		return nil
	}
	for _, r := range []Request{{Undo: true}, {Base: rev}} {
		r.Keys, r.Revision, r.Reserve = c.keys, rev, reserve
		if _, err := Prepare(c.ctx, r, c.observer()); !errors.Is(err, full) {
			t.Errorf("undo %t: %v", r.Undo, err)
		}
	}
}

package mirror_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/internal/test/must"
)

// wantExtraKey runs a mirror, and checks that it refuses to delete the key s/z.
func (p *pair) wantExtraKey(t *testing.T, m *mirror.Mirror) {
	t.Helper()
	err := m.Run(p.ctx)
	if !errors.Is(err, mirror.ErrExtraKeys) || !strings.Contains(err.Error(), `"s/z"`) || p.read(t, p.to, "s/")["z"] != "foreign" {
		t.Errorf("got %v, and the copy %v", err, p.read(t, p.to, "s/"))
	}
}

// Neither another Run nor a new Mirror takes the refused attempt for an earlier copy.
func TestExtraKeysChangeNothing(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "s/a=1", "s/b=1", "s/c=1")
	before := must.Get(p.to.Client().Put(p.ctx, "s/z", "foreign"))(t).Header.Revision
	for _, key := range []string{"", "note", "note"} {
		m := mirror.New(p.from.Client(), p.to.Client(), mirror.Progress(key), mirror.MaxOps(2))
		p.wantExtraKey(t, m)
		p.wantExtraKey(t, m)
	}
	if now := must.Get(p.to.Client().Get(p.ctx, "s/z"))(t).Header.Revision; now != before {
		t.Errorf("the destination has changed: %v", p.read(t, p.to, ""))
	}
}

// With these options, a mirror has a record although no comparison has ruled out keys of other programs.
func TestExtraKeysAtLaterComparison(t *testing.T) {
	for _, option := range []mirror.Option{mirror.From(2), mirror.KeepExtra()} {
		p := newPair(t)
		p.put(t, p.from, "s/a=1")
		p.put(t, p.to, "s/z=foreign")
		p.run(t, p.recorded(p.from.Client(), option), "s/a", "s/a")
		p.put(t, p.from, "s/a=2", "s/a=3")
		head := must.Get(p.from.Client().Put(p.ctx, "s/a", "4"))(t).Header.Revision
		must.Get(p.from.Client().Compact(p.ctx, head))(t)
		p.wantExtraKey(t, p.recorded(p.from.Client()))
	}
}

// Without its record, the other mirror would miss deletions.
func TestRecordOfOtherPrefixesStays(t *testing.T) {
	p := newPair(t)
	const record = `{"revision":1,"source":"u/","copy":"e/"}`
	must.Get(p.to.Client().Put(p.ctx, "note", record))(t)
	err := mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/"), mirror.Progress("note")).Run(p.ctx)
	if err == nil || !strings.Contains(err.Error(), `from "u/" into "e/"`) {
		t.Errorf("got %v", err)
	}
	if got := must.Get(p.to.Client().Get(p.ctx, "note"))(t).Kvs[0].Value; string(got) != record {
		t.Errorf("the record is %s", got)
	}
}

func TestRecordDisplacesNoKey(t *testing.T) {
	for _, when := range []string{"comparing", "following"} {
		p := newPair(t)
		p.put(t, p.from, "s/a=1")
		if when == "comparing" {
			p.put(t, p.from, "s/note={}")
		}
		ended := p.start(t, mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/"), mirror.Progress("s/note")))
		if when == "following" {
			p.equal(t, "s/a", "s/a")
			p.put(t, p.from, "s/note=precious")
		}
		if err := <-ended; err == nil || !strings.Contains(err.Error(), `the copy of "s/note"`) {
			t.Errorf("while %s: got %v", when, err)
		}
	}
}

// In a chain of mirrors with one progress key, the source has the record of the mirror before.
func TestRecordOfEarlierMirrorIsSkipped(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "s/a=1", `s/note={"cluster":1,"revision":1,"source":"s/","copy":"s/","run":"1"}`)
	p.start(t, mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/"), mirror.Progress("s/note")))
	p.equal(t, "s/a", "s/a")
	p.del(t, p.from, "s/note")
	p.put(t, p.from, "s/a=2")
	p.equal(t, "s/a", "s/a")
}

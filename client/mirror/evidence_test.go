package mirror_test

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// awaitWarning starts a mirror with a record, and checks its first warning.
func (p *pair) awaitWarning(t *testing.T, part string, opts ...mirror.Option) {
	t.Helper()
	warnings := make(chan string, 10)
	m := p.recorded(p.from.Client(), append(opts, mirror.OnWarning(func(text string) { warnings <- text }))...)
	select {
	case err := <-p.start(t, m):
		t.Fatalf("the run ended with %v", err)
	case text := <-warnings:
		if !strings.Contains(text, part) {
			t.Errorf("want %q in: %s", part, text)
		}
	}
}

// change applies words: KEY=VALUE is a put, and KEY is a deletion.
func (p *pair) change(t *testing.T, n *embed.Node, words string) {
	for word := range strings.FieldsSeq(words) {
		if strings.Contains(word, "=") {
			p.put(t, n, word)
		} else {
			p.del(t, n, word)
		}
	}
}

// Twins without an origin look like one cluster that was put back to old data, and has passed its former revision.
func TestSourceWithAnotherHistory(t *testing.T) {
	testenv.SkipLong(t)
	for name, c := range map[string]struct{ lost, instead string }{
		"put":            {"s/b=1", "x=1"},
		"value":          {"s/a=2", "s/a=3"},
		"deletion":       {"s/a", "x=1"},
		"put and delete": {"s/b=1 s/a=2 s/b", "x=1 x=2 x=3"},
	} {
		t.Run(name, func(t *testing.T) {
			p := &pair{testnode.Context(t), twin(t), testnode.Start(t)}
			p.put(t, p.from, "s/a=1")
			conn := new(switching)
			conn.Store(p.from)
			from := clientOf(t, testnode.Opaque(conn))
			ended := p.start(t, p.recorded(from))
			p.equal(t, "s/", "s/")
			p.change(t, p.from, c.lost)
			p.equal(t, "s/", "s/")
			want := p.read(t, p.to, "s/")

			other := twin(t)
			p.change(t, other, "s/a=1 "+c.instead+" s/later=1")
			must.OK(t, conn.Swap(other).Close())
			running := <-ended
			for _, err := range []error{running, p.recorded(from).Run(p.ctx)} {
				if !errors.Is(err, mirror.ErrSourceReplaced) || !strings.Contains(err.Error(), "lacks the change") {
					t.Errorf("got %v", err)
				}
			}
			if got := p.read(t, p.to, "s/"); !maps.Equal(got, want) {
				t.Errorf("the copy has %v, want %v", got, want)
			}
		})
	}
}

func TestLongKeyStaysOutOfRecord(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "s/"+strings.Repeat("k", 2000)+"=1")
	p.run(t, p.recorded(p.from.Client()), "s/", "s/")
	if record := p.read(t, p.to, "note")[""]; len(record) > 500 {
		t.Errorf("the record has %d bytes", len(record))
	}
}

func TestEditedCopyIsNoReasonToStop(t *testing.T) {
	p := newPair(t)
	from := clientOf(t, testnode.Opaque(p.from.Conn()))
	p.put(t, p.from, "s/a=1")
	p.run(t, p.recorded(from), "s/", "s/")
	p.put(t, p.to, "s/a=edited")
	p.put(t, p.from, "s/a=2")
	p.run(t, p.recorded(from, mirror.OnWarning(func(text string) { t.Error(text) })), "s/", "s/")

	p.putRecord070(t)
	p.put(t, p.to, "s/a=edited")
	p.put(t, p.from, "s/a=3")
	p.awaitWarning(t, `"s/a" of the copy does not match`)
	p.equal(t, "s/", "s/")
}

func TestWarningBeforeExtraKeysAreDeleted(t *testing.T) {
	p := newPair(t)
	p.put(t, p.to, "s/extra=1")
	p.awaitWarning(t, `such as "s/extra"`, mirror.DeleteExtra())
	p.equal(t, "s/", "s/")
}

func TestOverlapThroughHiddenNamespace(t *testing.T) {
	n := testnode.Start(t)
	p := &pair{testnode.Context(t), n, n}
	shop := clientOf(t, testnode.Opaque(namespace.Conn(n.Conn(), "shop/")))
	p.put(t, n, "shop/s/copy/a=1")
	for _, full := range []string{"", "sh", "shop/", "shop/s/", "shop/s/copy/"} {
		for _, m := range []*mirror.Mirror{
			mirror.New(shop, n.Client(), mirror.Keys("s/"), mirror.Into(full)),
			mirror.New(n.Client(), shop, mirror.Keys(full), mirror.Into("s/")),
		} {
			if err := m.Run(p.ctx); !strings.Contains(err.Error(), "overlap in one cluster") {
				t.Fatalf("%q: %v", full, err)
			}
		}
	}
	if got := p.read(t, n, ""); len(got) != 1 || got["shop/s/copy/a"] != "1" {
		t.Errorf("the cluster has %v", got)
	}
	p.run(t, mirror.New(shop, n.Client(), mirror.Keys("s/")), "shop/s/", "s/")

	// With KeepExtra, the copy may surround the source until a key repeats the prefix.
	must.Get(n.Client().Delete(p.ctx, "", client.WithPrefix()))(t)
	ended := p.start(t, mirror.New(shop, n.Client(), mirror.Keys("s/"), mirror.Into("shop/"), mirror.KeepExtra()))
	p.put(t, n, "shop/s/x=1")
	p.equal(t, "shop/s/x", "shop/x")
	p.put(t, n, "shop/s/s/x=2")
	if err := <-ended; !strings.Contains(err.Error(), "overlap in one cluster") || p.read(t, n, "shop/s/")["x"] != "1" {
		t.Errorf("got %v, and the source %v", err, p.read(t, n, "shop/s/"))
	}
}

package console

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/admin/revert"
	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// lastLine calls preview or undo, and returns the last line with the items of all lines.
func (s *site) lastLine(route string, q query) (last undoLine) {
	s.t.Helper()
	code, text := s.call(route, q)
	if code != http.StatusOK {
		s.t.Fatalf("%s: %d %s", route, code, text)
	}
	for line := range strings.Lines(text) {
		items := last.Items
		last = undoLine{}
		must.OK(s.t, json.Unmarshal([]byte(line), &last))
		last.Items = append(items, last.Items...)
	}
	return last
}

// remove deletes a prefix, and returns the revision.
func (s *site) remove(prefix string) int64 {
	resp, err := s.node.Client().Delete(testnode.Context(s.t), prefix, client.WithPrefix())
	must.OK(s.t, err)
	return resp.Header.Revision
}

// values returns all keys with their values.
func (s *site) values() map[string]string {
	resp, err := s.node.Client().Get(testnode.Context(s.t), "", client.WithPrefix())
	must.OK(s.t, err)
	all := map[string]string{}
	for _, kv := range resp.Kvs {
		all[string(kv.Key)] = string(kv.Value)
	}
	return all
}

// Both kinds of undo write many keys, and none that has changed after the preview.
func TestUndo(t *testing.T) {
	const n = 300
	for _, later := range []bool{false, true} {
		s := newSite(t, nil)
		for i := range n {
			s.put(fmt.Sprint("a/", i))
		}
		want := s.values()
		s.put("b")
		q := query{Key: []byte("a/"), Prefix: true, Revision: s.remove(""), Later: later}
		s.put("a/new")
		counts := map[revert.Action]int64{revert.Create: n}
		if later {
			counts[revert.Delete] = 1
		} else {
			want["a/new"] = "value"
		}
		p := s.lastLine("preview", q)
		if !p.Finished || !maps.Equal(p.Counts, counts) || len(p.Items) != shownKeys || len(s.values()) != 1 {
			t.Fatalf("later %t: preview %+v", later, p)
		}
		if code, text := s.call("undo", q); !strings.Contains(text, "preview is missing") {
			t.Errorf("without a preview: %d %s", code, text)
		}
		s.must(s.node.Client().Put(testnode.Context(t), "a/7", "mine"))
		s.put("a/99", "a/unseen")
		s.remove("a/99")
		want["a/7"], want["a/unseen"] = "mine", "value"
		delete(want, "a/99")
		q.Base, q.Rights = p.Base, p.Rights
		for _, reverted := range []int64{n - 2 + counts[revert.Delete], 0} { // a repetition changes nothing
			if l := s.lastLine("undo", q); !l.Finished || l.Reverted != reverted || l.Counts[revert.Conflict] < 2 || !maps.Equal(s.values(), want) {
				t.Errorf("later %t: undo %+v, want %d reverted, keys %v", later, l, reverted, s.values())
			}
		}
	}
}

// An undo covers the keys that the user may read and write, and no more than at the preview.
func TestUndoFewRights(t *testing.T) {
	s := newSite(t, nil)
	s.put("a/1", "b/1", "c/1", "hidden")
	q := query{Prefix: true, Revision: s.remove("")}
	s.enableAuth("b/")
	grant := func(key string) {
		s.must(services.NewAuthClient(s.node.Conn()).RoleGrantPermission(testnode.Context(t), &rpcpb.AuthRoleGrantPermissionRequest{
			Name: "reader", Perm: &authpb.Permission{Key: []byte(key), PermType: authpb.Permission_READWRITE},
		}))
		s.logIn("alice")
	}
	preview := func(keys int) {
		p := s.lastLine("preview", q)
		if q.Base, q.Rights = p.Base, p.Rights; !p.Finished || !p.Partial || len(p.Items) != keys {
			t.Fatalf("preview: %+v, want %d keys", p, keys)
		}
	}
	grant("a/1")
	preview(1)
	grant("c/1")
	if code, text := s.call("undo", q); !strings.Contains(text, "look at a new preview") {
		t.Errorf("after a grant: %d %s", code, text)
	}
	preview(2)
	if l := s.lastLine("undo", q); !l.Finished || !maps.Equal(s.values(), map[string]string{"a/1": "value", "c/1": "value"}) {
		t.Errorf("undo: %+v, keys %v", l, s.values())
	}
}

func TestUndoRefusals(t *testing.T) {
	s := newSite(t, func(c *embed.Config) { c.Console = "read-only" })
	s.put("a")
	rev := s.remove("a")
	if code, text := s.call("undo", query{Prefix: true, Revision: rev, Base: rev}); !strings.Contains(text, "read-only") {
		t.Errorf("read-only: %d %s", code, text)
	}
	for _, bad := range []int64{-1, 0, 1, rev + 1} {
		if code, text := s.call("preview", query{Prefix: true, Revision: bad}); code != http.StatusBadRequest {
			t.Errorf("revision %d: %d %s", bad, code, text)
		}
	}
	if code, text := s.call("preview", query{Revision: rev}); code != http.StatusBadRequest {
		t.Errorf("no key: %d %s", code, text)
	}
	s.must(s.node.Client().Compact(testnode.Context(t), rev))
	for _, later := range []bool{false, true} {
		if l := s.lastLine("preview", query{Prefix: true, Revision: rev, Later: later}); l.Finished || !strings.Contains(l.Error, "--from-snapshot") {
			t.Errorf("compacted, later %t: %+v", later, l)
		}
	}
}

package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
)

func (s *site) putJob(name, state string) {
	const record = `{"state":%q,"period_ms":1000,"start":"2200-01-01T00:00:00Z"}`
	s.must(s.node.Client().Put(s.t.Context(), name+".last-run", fmt.Sprintf(record, state)))
}

func TestServicesOfTenant(t *testing.T) {
	s := newSite(t, nil)
	for i := range shownServices {
		s.putJob(fmt.Sprint("a/", i), "succeeded")
	}
	s.putJob("b/hidden", "failed")
	s.putJob("c/own", "failed")
	must.OK(t, recipe.NewJobQueue(s.node.Client(), "b/hidden").Add(t.Context(), "job"))
	must.OK(t, recipe.NewJobQueue(s.node.Client(), "c/queue").Add(t.Context(), "job"))
	s.enableAuth("a/", "c/")
	s.logIn("alice")
	var l serviceList
	_, text := s.call("services", query{})
	must.OK(t, json.Unmarshal([]byte(text), &l))
	if !l.Partial || l.More != 1 || len(l.Findings) != 1 || string(l.Jobs[0].Name) != "c/own" || strings.Contains(text, "hidden") {
		t.Error(text)
	}
	if len(l.Queues) != 1 || string(l.Queues[0].Name) != "c/queue" || l.Queues[0].Length != 1 {
		t.Errorf("queues: %+v", l.Queues)
	}
	if code, text := s.call("forget", query{Key: []byte("c/own")}); code != http.StatusForbidden {
		t.Errorf("a reader forgets a job: %d %s", code, text)
	}
	s.logIn("root")
	if code, text := s.call("forget", query{Key: []byte("c/own")}); code != http.StatusOK {
		t.Errorf("root forgets a job: %d %s", code, text)
	}
}

func TestReadOnlyForgetsNothing(t *testing.T) {
	s := newSite(t, func(c *embed.Config) { c.Console = "read-only" })
	s.putJob("j", "failed")
	if code, text := s.call("forget", query{Key: []byte("j")}); code != http.StatusForbidden {
		t.Errorf("%d %s", code, text)
	}
}

func TestLargeServicesEndThePage(t *testing.T) {
	large := strings.Repeat("x", pageBytes)
	if shown := problemsFirst([]string{large, large}, func(string) bool { return false }); len(shown) != 1 {
		t.Errorf("%d items", len(shown))
	}
}

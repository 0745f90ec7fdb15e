package mirror

import (
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
)

// Two new clusters with the same flags have the same id and revision.
func TestTwinClustersDoNotOverlap(t *testing.T) {
	start := func() *client.Client {
		n, err := embed.Start(t.Context(), embed.NewTestConfig(t.TempDir()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		return n.Client()
	}
	m := New(start(), start())
	head, err := m.from.Get(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	r := &run{m: m, source: identity{Cluster: head.Header.ClusterId}}
	if err := r.checkOverlap(t.Context(), head.Header.Revision); err != nil {
		t.Error(err)
	}
	if left, err := m.to.Get(t.Context(), "", client.WithPrefix()); err != nil || left.Count != 0 || left.Header.Revision != head.Header.Revision+2 {
		t.Errorf("want a key that was written and deleted, got %v, %v", left, err)
	}
}

package recovery

import (
	"net"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/testlong"
	"github.com/coordd/coordd/member"
)

// A change of the members that is not known to be committed needs a majority of the voters before it, too.
func TestUnfinishedChange(t *testing.T) {
	testlong.Skip(t)
	m1, m2, m3 := founding(t, "m1").Self, founding(t, "m2").Self, founding(t, "m3").Self
	const m4 = 77
	ln, err := net.Listen("tcp", "127.0.0.1:0") // a member that runs and needs TLS
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	request := member.Request{Proposer: m1, ID: 1}
	remove := func(id member.ID) *raftpb.ConfChange { return member.NewRemove(request, id) }
	runs := member.NewUpdate(request, m2, []string{"https://" + ln.Addr().String()})
	add := member.NewAdd(request, member.Member{ID: m4, PeerURLs: []string{"http://127.0.0.4:1"}}, 1)
	type changes = []*raftpb.ConfChange
	type state struct { // the log has the changes, and then a put
		id                 member.ID
		committed, entries int
	}
	for name, c := range map[string]struct {
		changes changes
		members []state
		refusal string
	}{
		"2 to 1":                    {changes{remove(m3), remove(m2)}, []state{{m1, 1, 3}}, ""},
		"2 to 1, committed":         {changes{remove(m3), remove(m2)}, []state{{m1, 2, 3}}, "start at least 1 of its 1"},
		"2 to 1, both are left":     {changes{remove(m3), remove(m2)}, []state{{m1, 1, 3}, {m2, 1, 1}}, "start all available"},
		"2 to 1, the other runs":    {changes{runs, remove(m3), remove(m2)}, []state{{m1, 2, 3}}, "cannot tell whether"},
		"1 to 2":                    {changes{remove(m3), remove(m2), add}, []state{{m1, 2, 3}}, ""},
		"3 to 2":                    {changes{remove(m3)}, []state{{m1, 0, 1}, {m2, 0, 0}}, "start all available"},
		"3 to 2, with the removed":  {changes{remove(m3)}, []state{{m1, 0, 1}, {m3, 0, 0}}, ""},
		"4 to 3":                    {changes{add, remove(m4)}, []state{{m1, 1, 3}, {m2, 1, 3}}, ""},
		"4 to 3, one knows":         {changes{add, remove(m4)}, []state{{m1, 1, 3}, {m2, 2, 3}}, "start at least 2 of its 3"},
		"4 to 3, one behind knows":  {changes{add, remove(m4)}, []state{{m1, 1, 3}, {m2, 2, 2}}, ""},
		"4 to 3, one runs":          {changes{runs, add, remove(m4)}, []state{{m1, 2, 3}}, "only a running member can know"},
		"2 to 3, with the new one":  {changes{remove(m3), add}, []state{{m1, 1, 2}, {m4, 1, 2}}, ""},
		"2 to 3, the new one knows": {changes{remove(m3), add}, []state{{m1, 1, 2}, {m4, 2, 2}}, "start at least 2 of its 3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var dirs []datadir.Dir
			for _, m := range c.members {
				var log []*raftpb.Entry
				for _, cc := range c.changes {
					log = append(log, change(t, 2, cc))
				}
				dirs = append(dirs, stopped(t, m.id, uint64(m.committed), append(log, put(t, 2, "v"))[:m.entries]...))
			}
			r, _, err := (&Recovery{To: dirs[0], From: dirs[1:]}).Run(t.Context())
			if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
				t.Fatalf("got %v, want the refusal %q", err, c.refusal)
			}
			if name == "2 to 1" && r.Uncertain != 2 {
				t.Errorf("%d entries are uncertain, want 2", r.Uncertain)
			}
		})
	}
}

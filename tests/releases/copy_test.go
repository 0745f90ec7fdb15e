package releases

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// Production runs the previous release, and has been rebuilt without its third machine. A copy runs there with the old
// settings, and production's --join still lists it.
func TestCopyBesidePreviousRelease(t *testing.T) {
	t.Parallel()
	old, current := previous.program(t), cluster.Program(t)
	var members []*cluster.Member
	var urls []string
	for _, name := range []string{"m1", "m2", "m3"} {
		m := cluster.NewMember(t, name)
		members = append(members, m)
		urls = append(urls, m.PeerURL)
	}
	settings := []string{"--join", strings.Join(urls, ","), "--expect", "3"}
	for _, m := range members {
		m.Use(old, settings...)
	}
	on := func(m *cluster.Member, program string, args ...string) {
		run(t, program, slices.Concat(args, []string{"--yes", "--"}, m.Args())...)
	}
	first, second, retired := members[0], members[1], members[2]
	save := func(value string) string {
		path := filepath.Join(t.TempDir(), "snapshot.db")
		run(t, old, "put", "k", value, "--endpoints", first.ClientURL)
		run(t, old, "snapshot", "save", path, "--endpoints", first.ClientURL)
		return path
	}
	all, production := &cluster.Cluster{Members: members}, &cluster.Cluster{Members: members[:2]}
	all.Start(t)
	awaitLevel(t, nil, previous.level, members...)
	before := save("before the rebuild")
	all.Kill()
	on(first, old, "rebuild", "--on", first.Name, "--voters", "2", "--use", before)
	first.Restart(t)
	on(second, old, "rejoin")
	second.Restart(t)
	after := save("after the rebuild")

	retired.Use(current, settings...)
	for _, snapshot := range []string{before, after} {
		retired.Kill()
		on(retired, current, "rebuild", "--on", retired.Name, "--as-copy", "--use", snapshot)
		retired.Restart(t)
		// Only a cluster that starts can be quarantined.
		production.Kill()
		production.Start(t)
		must.Get(production.Etcd(t).Put(t.Context(), "k", "production"))(t)
		run(t, current, "put", "k", "copy", "--endpoints", retired.ClientURL)
		for _, m := range members {
			if log := m.Log(); strings.Contains(log, "SPLIT") || strings.Contains(log, "another cluster") {
				t.Fatalf("%s has found a conflict:\n%s", m.Name, log)
			}
		}
	}
}

// The copy has the addresses and the names of two lost members of five. Its second member joins while production runs,
// and has production in its --join.
func TestCopyOfTwoMembersBesidePreviousRelease(t *testing.T) {
	t.Parallel()
	old, current := previous.program(t), cluster.Program(t)
	all := new(cluster.Cluster)
	var urls []string
	for _, name := range []string{"m1", "m2", "m3", "m4", "m5"} {
		m := cluster.NewMember(t, name)
		all.Members = append(all.Members, m)
		urls = append(urls, m.PeerURL)
	}
	settings := []string{"--join", strings.Join(urls, ","), "--expect", "5"}
	for _, m := range all.Members {
		m.Use(old, settings...)
	}
	production, first, second := &cluster.Cluster{Members: all.Members[:3]}, all.Members[3], all.Members[4]
	all.Start(t)
	awaitLevel(t, nil, previous.level, all.Members...)
	snapshot := filepath.Join(t.TempDir(), "snapshot.db")
	run(t, old, "put", "k", "before", "--endpoints", first.ClientURL)
	run(t, old, "snapshot", "save", snapshot, "--endpoints", first.ClientURL)
	all.Kill()

	on := func(m *cluster.Member, args ...string) {
		must.OK(t, os.RemoveAll(m.Dir))
		m.Use(current, settings...)
		run(t, current, slices.Concat(args, []string{"--yes", "--"}, m.Args())...)
	}
	on(first, "rebuild", "--on", first.Name, "--as-copy", "--voters", "2", "--use", snapshot)
	first.Restart(t)
	on(second, "rejoin", "--force")
	production.Start(t)

	second.Restart(t)
	run(t, current, "put", "k", "copy", "--endpoints", second.ClientURL)
	// Only a cluster that starts can be quarantined.
	production.Kill()
	production.Start(t)
	// Production still lists both members, so it raises the alarm SPLIT. Both clusters keep serving.
	awaitLog(t, production.Members[0], "each has a member with the same name and address")
	must.Get(production.Etcd(t).Put(t.Context(), "k", "production"))(t)
	run(t, current, "put", "k", "copy again", "--endpoints", second.ClientURL)
	for _, m := range all.Members {
		if log := m.Log(); strings.Contains(log, "stands aside") {
			t.Errorf("%s is quarantined:\n%s", m.Name, log)
		}
	}
}

// The copy has the address and the name of a lost member, which production has not removed.
func TestCopyInPlaceOfLostMemberOfPreviousRelease(t *testing.T) {
	t.Parallel()
	old, current := previous.program(t), cluster.Program(t)
	all := cluster.PrepareWith(t, 3, func(m *cluster.Member) { m.Use(old) })
	production, lost := &cluster.Cluster{Members: all.Members[:2]}, all.Members[2]
	all.Start(t)
	awaitLevel(t, nil, previous.level, all.Members...)
	must.Get(all.Etcd(t).Put(t.Context(), "k", "before"))(t)
	// A linearizable read shows that the member has the write.
	must.Get(all.Etcd(t, 2).Get(t.Context(), "k"))(t)
	all.Kill()

	lost.Use(current)
	run(t, current, slices.Concat([]string{"rebuild", "--as-copy", "--yes", "--on", lost.Name, "--"}, lost.Args())...)
	lost.Restart(t)
	production.Start(t)
	must.Get(production.Etcd(t).Put(t.Context(), "k", "production"))(t)
	run(t, current, "put", "k", "copy", "--endpoints", lost.ClientURL)
}

// copyAnswers are the last results of valuesOf in production and in its copy.
type copyAnswers struct{ Production, Copy []string }

// writeCopy makes the third member a copy, which keeps the name and the address of a member of production.
func (f *folder) writeCopy(t *testing.T, r *release) (a copyAnswers) {
	third := f.Members[2]
	f.startFilled(t, r)
	a.Production = valuesOf(t, "root", third.ClientURL)
	f.Kill()
	must.Get(f.command(r.program(t), third, "rebuild", "--as-copy", "--on", third.Name))(t)
	third.Restart(t)
	putAsRoot(t, third, "only in the copy")
	a.Copy = valuesOf(t, "root", third.ClientURL)
	third.Kill()
	return a
}

// A stored copy stays a copy. If it counted as a replacement, production would be quarantined at its start.
func TestOldCopies(t *testing.T) {
	t.Parallel()
	for _, r := range since("0.9.0") {
		t.Run(r.number, func(t *testing.T) {
			f, want := storedFolder(t, r.number+"-copy", func(f *folder) copyAnswers { return f.writeCopy(t, r) })
			production, third := &cluster.Cluster{Members: f.Members[:2]}, f.Members[2]
			third.Restart(t)
			production.Start(t)
			for _, m := range production.Members {
				wantSame(t, valuesOf(t, "root", m.ClientURL), want.Production)
			}
			putAsRoot(t, production.Members[0], "only in production")
			wantSame(t, valuesOf(t, "root", third.ClientURL), want.Copy)
		})
	}
}

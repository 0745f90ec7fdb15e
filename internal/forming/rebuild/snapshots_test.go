package rebuild

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/member"
)

// scheduled returns a snapshot of a cluster whose only member is NAME@HOST. Its revision is its number of entries.
func scheduled(path string, origin uint64, terms, owner string) *Source {
	s := backup(Snapshot, terms)
	name, host, _ := strings.Cut(owner, "@")
	s.Path, s.Origin, s.Revision = path, origin, int64(s.Index)
	s.members = []*member.Member{{ID: 1, Name: name, PeerURLs: []string{"http://" + host + ":2380"}}}
	return s
}

func TestWhoseSnapshots(t *testing.T) {
	type all = []*Source
	const here, other, third = "m1@one", 20, 30
	own := func(changes ...func(*Source)) all {
		s := dir(1, "111", changes...)
		s.Revision = 3
		return all{s}
	}
	rebuiltBy := func(r *coorddpb.Rebuild) func(*Source) {
		return func(s *Source) { s.record.Predecessor = &peerpb.Predecessor{Origin: other, Rebuild: r} }
	}
	rebuilt := rebuiltBy(&coorddpb.Rebuild{Index: 2, Term: 1, UnixMs: 2000})
	at := func(unixMs int64, s *Source) *Source {
		s.Time = time.UnixMilli(unixMs)
		return s
	}
	wentBack := rebuiltBy(&coorddpb.Rebuild{Earlier: true})
	wiped := all{dir(1, "", func(s *Source) { s.Origin, s.cluster = 0, 0 })}
	restoredArchive := backup(Archive, "111", func(s *Source) { s.replay.Snapshot.Parent = other })
	broken := func(id string, revision int) *Source {
		return &Source{Path: fmt.Sprintf("m1-%s-20270101T000000Z-%d.db", id, revision), Problem: "damaged"}
	}
	ownID := member.ID(oldOrigin).String()
	of := scheduled
	for name, c := range map[string]struct {
		sources, files all
		// want has the files that are sources, replaced, of neighbours, and unreadable.
		want string
	}{
		"by position":        {wiped, all{of("a", 7, "11", here), of("b", 7, "1", here)}, "[a] [] [] []"},
		"diverged":           {wiped, all{of("a", 7, "111", here), of("b", 7, "12", here)}, "[a b] [] [] []"},
		"without an origin":  {wiped, all{of("a", 0, "1", here), of("b", 0, "11", here)}, "[b] [] [] []"},
		"by origin":          {own(), all{of("a", 7, "1", "m9@nine"), of("b", other, "11", "m1@nine")}, "[a] [] [b] []"},
		"only the name":      {wiped, all{of("a", 7, "1", "m1@nine"), of("b", other, "1", "m9@ten")}, "[a] [] [b] []"},
		"two with the name":  {wiped, all{of("a", 7, "1", "m1@nine"), of("b", other, "1", "m1@ten")}, "[a b] [] [] []"},
		"name and address":   {wiped, all{of("a", 7, "1", "m1@nine"), of("b", other, "1", here)}, "[b] [] [a] []"},
		"name beside data":   {own(), all{of("a", other, "1", "m1@nine")}, "[] [] [a] []"},
		"only the address":   {wiped, all{of("a", 7, "1", "staging@one"), of("b", other, "1", "m9@ten")}, "[] [] [a b] []"},
		"the only cluster":   {wiped, all{of("a", 7, "1", "m9@nine"), of("b", 7, "11", "m9@nine")}, "[b] [] [] []"},
		"in the settings":    {wiped, all{of("a", 7, "1", "m2@two")}, "[a] [] [] []"},
		"before a wipe":      {own(), all{of("a", other, "11", here), of("b", 7, "1", here)}, "[b a] [] [] []"},
		"wiped twice":        {wiped, all{of("a", other, "11", here), of("b", 7, "1", here)}, "[a b] [] [] []"},
		"before a rebuild":   {own(rebuilt), all{of("a", other, "11", here)}, "[] [a] [] []"},
		"before two":         {own(rebuilt), all{at(1000, of("a", third, "11", here))}, "[] [a] [] []"},
		"bootstrapped since": {own(rebuilt), all{at(3000, of("a", third, "11", here))}, "[a] [] [] []"},
		"without a time":     {own(rebuilt), all{of("a", third, "11", here)}, "[a] [] [] []"},
		"saved before it":    {own(rebuilt), all{of("m1-1-19700101T000001Z-2.db", third, "11", here)}, "[] [2.db] [] []"},
		"saved after it":     {own(rebuilt), all{of("m1-1-19700101T000003Z-2.db", third, "11", here)}, "[2.db] [] [] []"},
		"before a restore":   {own(rebuiltBy(nil)), all{of("a", other, "1111", here)}, "[] [a] [] []"},
		"before the archive": {append(wiped, restoredArchive), all{of("a", other, "1111", here)}, "[] [a] [] []"},
		"unseen by it":       {own(rebuilt), all{of("a", other, "111", here)}, "[a] [] [] []"},
		"given up by it":     {own(wentBack), all{of("a", other, "111", here)}, "[] [a] [] []"},
		"after it":           {own(rebuilt), all{of("a", third, "1111", here)}, "[a] [] [] []"},
		"its result is lost": {own(rebuilt, damaged), all{of("a", other, "11", here)}, "[a] [] [] []"},
		"original of a copy": {own(rebuilt), all{of("a", other, "1111", "m1@nine")}, "[] [] [a] []"},

		"damaged and old":       {own(), all{broken(ownID, 3)}, "[] [] [] [3.db]"},
		"damaged and new":       {own(), all{broken(ownID, 4), broken(ownID, 5)}, "[5.db] [] [] [4.db]"},
		"damaged, of others":    {own(), all{broken("ff", 9)}, "[] [] [] [9.db]"},
		"damaged, and no other": {wiped, all{broken("ff", 9)}, "[9.db] [] [] []"},
		"damaged, of a series":  {wiped, all{of(broken("ff", 1).Path, 7, "1", here), broken("ff", 2)}, "[1.db 2.db] [] [] []"},
	} {
		m := Machine{
			Name:      "m1",
			PeerURLs:  []string{"https://one:2380"},
			Addresses: []ask.Address{{URL: "https://one:2380"}, {URL: "https://two:2380"}},
		}
		found := m.sortOut(c.files, c.sources, nil)
		var lists []string
		for _, list := range []all{found.own, found.replaced, found.neighbours, found.unreadable} {
			var ends []string
			for _, path := range pathsOf(list) {
				ends = append(ends, path[strings.LastIndex(path, "-")+1:])
			}
			lists = append(lists, fmt.Sprint(ends))
		}
		if got := strings.Join(lists, " "); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// All disks are lost, and the clusters that have run here have left only snapshots.
func TestSnapshotsOfRebuiltClusters(t *testing.T) {
	type all = []*Source
	const here = "m1@one"
	day := func(n int) time.Time { return time.Date(2027, 1, n, 0, 0, 0, 0, time.UTC) }
	short := func(n int) int64 { return apply.ShortClock.At(day(n)) }
	long := func(n int) int64 { return apply.LongClock.At(day(n)) }
	// of returns a snapshot that was saved on a day. That day is also its origin.
	of := func(saved int, revision int64, owner string) *Source {
		s := scheduled(fmt.Sprintf("m1-1-202701%02dT000000Z-%d.db", saved, revision), uint64(saved), "1", owner)
		s.Revision = revision
		return s
	}
	writtenOn := func(n int, s *Source) *Source {
		s.Time = day(n)
		return s
	}
	for name, c := range map[string]struct {
		files all
		// want has the origins of the sources.
		want string
	}{
		"rebuilt":              {all{of(1, 9, here), of(3, short(2), here)}, "[3]"},
		"with 16 digits":       {all{of(1, 9, here), of(3, long(2), here)}, "[3]"},
		"rebuilt twice":        {all{of(5, short(4), here), of(1, 9, here), of(3, short(2), here)}, "[5]"},
		"other members":        {all{of(1, 9, "m2@two"), of(3, short(2), here)}, "[3]"},
		"bootstrapped":         {all{of(1, 9, here), of(3, 99, here)}, "[1 3]"},
		"bootstrapped since":   {all{of(1, 9, here), of(3, short(2), here), of(4, 9, here)}, "[3 4]"},
		"old one has run on":   {all{of(3, 9, here), of(4, short(2), here)}, "[3 4]"},
		"the same, 16 digits":  {all{of(3, 9, here), of(4, long(2), here)}, "[3 4]"},
		"name is too early":    {all{writtenOn(3, of(1, 9, here)), of(4, short(2), here)}, "[1 4]"},
		"ahead of the clock":   {all{of(3, short(20), here), of(4, 9, here)}, "[3 4]"},
		"revision has fallen":  {all{of(1, long(1), here), of(3, short(2), here)}, "[1 3]"},
		"copy at an old place": {all{of(1, 9, here), of(3, short(2), "m2@two")}, "[1 3]"},
		"copy elsewhere":       {all{of(1, 9, here), of(3, short(2), "m1@nine")}, "[1]"},
	} {
		m := Machine{
			Name:      "m1",
			PeerURLs:  []string{"http://one:2380"},
			Addresses: []ask.Address{{URL: "http://one:2380"}, {URL: "http://two:2380"}},
		}
		var origins []uint64
		for _, s := range m.sortOut(c.files, nil, nil).own {
			origins = append(origins, s.Origin)
		}
		if got := fmt.Sprint(origins); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// The record of a rebuilt member shows which entries the rebuild has seen, so the revision clock does not decide.
func TestUnseenSnapshotOfThePredecessorStaysASource(t *testing.T) {
	const here = "m1@one"
	old := scheduled("m1-1-20270101T000000Z-9.db", 1, "111", here)
	heir := scheduled("m1-2-20270103T000000Z-1.db", 2, "1", here)
	heir.Revision = apply.ShortClock.At(time.Date(2027, 1, 2, 0, 0, 0, 0, time.UTC))
	own := dir(1, "1")
	own.Origin = heir.Origin
	own.record.Origin = heir.Origin
	own.record.Predecessor = &peerpb.Predecessor{
		Origin:  old.Origin,
		Rebuild: &coorddpb.Rebuild{Origin: old.Origin, Index: 1, Term: 1},
	}
	m := Machine{Name: "m1", PeerURLs: []string{"http://one:2380"}}
	if found := m.sortOut([]*Source{old, heir}, []*Source{own}, nil); len(found.own) != 2 {
		t.Errorf("the sources are %v, and %v count as replaced", found.own, found.replaced)
	}
}

// A snapshot from --from has no record either, so the revision clock still decides.
func TestNamedSnapshotKeepsThePredecessorReplaced(t *testing.T) {
	const here = "m1@one"
	old := scheduled("m1-1-20270101T000000Z-9.db", 1, "111", here)
	heir := scheduled("m1-2-20270103T000000Z-1.db", 2, "1", here)
	heir.Revision = apply.ShortClock.At(time.Date(2027, 1, 2, 0, 0, 0, 0, time.UTC))
	m := Machine{Name: "m1", PeerURLs: []string{"http://one:2380"}}
	found := m.sortOut([]*Source{old, heir}, []*Source{scheduled("manual.db", 2, "11", here)}, nil)
	if len(found.replaced) != 1 || found.replaced[0] != old {
		t.Errorf("the sources are %v, and %v count as replaced", found.own, found.replaced)
	}
}

// The damage of a snapshot's rows shows only when it is verified.
func TestDamagedSnapshotOffersThePreviousOne(t *testing.T) {
	const here = "m1@one"
	files := []*Source{scheduled("a", 7, "1", here), scheduled("c", 7, "111", here), scheduled("b", 7, "11", here)}
	m := Machine{Name: "m1", PeerURLs: []string{"http://one:2380"}}
	found := m.sortOut(files, nil, nil).own
	damaged(found[0])
	if _, err := choose(found); guardOf(err) != guardUnusable || !strings.Contains(err.Error(), "--use b\n") {
		t.Errorf("got %v", err)
	}
}

func TestDescriptions(t *testing.T) {
	type all = []*Source
	for name, c := range map[string]struct {
		sources all
		// ends has the end of the relation of each source.
		ends []string
	}{
		"alone":    {all{dir(1, "11"), dir(2, "")}, []string{"up to entry 2 of term 1", "no data"}},
		"newer":    {all{dir(1, "1"), backup(Archive, "11")}, []string{"superseded by the archive", "the newest"}},
		"equal":    {all{dir(1, "1"), dir(2, "1")}, []string{"the newest", "superseded by another directory"}},
		"diverged": {all{dir(1, "11"), dir(2, "122")}, []string{"the others lack", "the others lack"}},
		"damaged":  {all{dir(1, "11", damaged), dir(2, "1")}, []string{"the newest", "older than another directory"}},
	} {
		for i, s := range c.sources {
			d := s.describe(c.sources)
			superseded := strings.Contains(c.ends[i], "superseded") || s.Empty
			if !strings.HasSuffix(d.Relation, c.ends[i]) || d.Superseded != superseded {
				t.Errorf("%s, %v: got %+v", name, s, d)
			}
		}
	}
}

package rebuild

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/cluster/ask"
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
	rebuilt := rebuiltBy(&coorddpb.Rebuild{Index: 2, Term: 1})
	rebuiltTwice := rebuiltBy(&coorddpb.Rebuild{ReplacedEarlier: []uint64{third}})
	// later returns a snapshot whose time and revision are above those of all others.
	later := func(s *Source) *Source {
		s.Time, s.Revision = time.Now(), apply.ShortClock.At(time.Now())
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
		"only the name":      {wiped, all{of("a", 7, "1", "m1@nine"), of("b", other, "1", "m9@ten")}, "[] [] [a b] []"},
		"name and address":   {wiped, all{of("a", 7, "1", "m1@nine"), of("b", other, "1", here)}, "[b] [] [a] []"},
		"name beside data":   {own(), all{of("a", other, "1", "m1@nine")}, "[] [] [a] []"},
		"only the address":   {wiped, all{of("a", 7, "1", "staging@one"), of("b", other, "1", "m9@ten")}, "[] [] [a b] []"},
		"the only cluster":   {wiped, all{of("a", 7, "1", "m9@nine"), of("b", 7, "11", "m9@nine")}, "[] [] [b] []"},
		"in the settings":    {wiped, all{of("a", 7, "1", "m2@two")}, "[a] [] [] []"},
		"before a wipe":      {own(), all{of("a", other, "11", here), of("b", 7, "1", here)}, "[b a] [] [] []"},
		"wiped twice":        {wiped, all{of("a", other, "11", here), of("b", 7, "1", here)}, "[a b] [] [] []"},
		"before a rebuild":   {own(rebuilt), all{of("a", other, "11", here)}, "[] [a] [] []"},
		"before two":         {own(rebuiltTwice), all{later(of("a", third, "11", here))}, "[] [a] [] []"},
		"without a record":   {own(rebuilt), all{of("a", third, "11", here)}, "[a] [] [] []"},
		"only snapshots":     {wiped, all{of("a", other, "11", here), later(of("b", 7, "12", here))}, "[a b] [] [] []"},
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

// The damage of a snapshot's rows shows only when it is verified.
func TestDamagedSnapshotOffersThePreviousOne(t *testing.T) {
	const here = "m1@one"
	files := []*Source{scheduled("a", 7, "1", here), scheduled("c", 7, "111", here), scheduled("b", 7, "11", here)}
	m := Machine{Name: "m1", PeerURLs: []string{"http://one:2380"}}
	found := m.sortOut(files, nil, nil).own
	damaged(found[0])
	if _, err := choose(found); ruleOf(err) != ruleUnusable || !strings.Contains(err.Error(), "--use b\n") {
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

func TestChoicesShowTheSuccession(t *testing.T) {
	stale := dir(1, "1", func(s *Source) { s.contents = &peerpb.Contents{Keys: 4} })
	heir := backup(Archive, "11", foreign, func(s *Source) { s.replay.Snapshot.Parent = oldOrigin })
	_, err := choose([]*Source{stale, heir})
	for _, want := range []string{
		"--use m1\n      origin 0000000000000007, REPLACED by origin 0000000000000008,",
		"4 keys",
		"--use archive\n      origin 0000000000000008, rebuilt from origin 0000000000000007,",
		"keys not counted",
	} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q is missing: %v", want, err)
		}
	}
}

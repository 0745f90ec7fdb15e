package lineage

import (
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
)

func TestRelate(t *testing.T) {
	type c = Cluster
	log := []Span{{Term: 2, First: 1, Last: 9}}
	ids := func(all ...uint64) []uint64 { return all }
	reverse := map[Relation]Relation{Successor: Predecessor, Predecessor: Successor, Copy: Source, Source: Copy}
	for name, r := range map[string]struct {
		a, b Cluster
		want Relation
	}{
		"nothing is known":      {c{}, c{}, Unrelated},
		"two members":           {c{ID: 1, Origin: 7}, c{ID: 1, Origin: 7}, Same},
		"member and snapshot":   {c{ID: 1, Origin: 7}, c{Origin: 7}, Same},
		"members of level 1":    {c{ID: 1}, c{ID: 1}, Same},
		"snapshot of level 1":   {c{ID: 1}, c{}, Unrelated},
		"longer log":            {c{Origin: 7, Spans: log}, c{Origin: 7, Spans: []Span{{Term: 3, First: 10, Last: 12}}}, Same},
		"other entries":         {c{Origin: 7, Spans: log}, c{Origin: 7, Spans: []Span{{Term: 3, First: 9, Last: 12}}}, Fork},
		"wiped and begun anew":  {c{ID: 1, Origin: 7}, c{ID: 1, Origin: 8}, Unrelated},
		"no first entry yet":    {c{ID: 1, Origin: 7}, c{ID: 1}, SameID},
		"origin of another id":  {c{ID: 1, Origin: 7}, c{ID: 2, Origin: 7}, Unrelated},
		"rebuilt":               {c{ID: 2, Origin: 8, Predecessor: 7}, c{ID: 1, Origin: 7}, Successor},
		"restored with its id":  {c{ID: 1, Origin: 8, Predecessor: 7}, c{ID: 1, Origin: 7}, Successor},
		"restored, not started": {c{ID: 1, Predecessor: 7}, c{ID: 1, Origin: 7}, Successor},
		"rebuilt twice":         {c{Origin: 9, Predecessor: 8}, c{Origin: 7}, Unrelated},
		"two rebuilds":          {c{Origin: 8, Predecessor: 7}, c{Origin: 9, Predecessor: 7}, Sibling},
		"copies of two others":  {c{Origin: 8, Predecessor: 7}, c{Origin: 9, Predecessor: 6}, Unrelated},
		"copy":                  {c{ID: 2, Origin: 8, IsCopy: true, Source: 7}, c{ID: 1, Origin: 7}, Copy},
		"copy, not started":     {c{ID: 2, IsCopy: true, Source: 7}, c{Origin: 7}, Copy},
		"copy of etcd's data":   {c{ID: 2, Origin: 8, IsCopy: true}, c{ID: 1}, Unrelated},
		"copy and rebuild":      {c{Origin: 8, IsCopy: true, Source: 7}, c{Origin: 9, Predecessor: 7}, Unrelated},
		"two copies":            {c{Origin: 8, Source: 7}, c{Origin: 9, Source: 7}, Unrelated},
		"rebuilt copy":          {c{Origin: 9, IsCopy: true, Source: 7, Predecessor: 8}, c{Origin: 7}, Copy},
		"from level 1":          {c{ID: 2, Origin: 8, Former: ids(4, 5)}, c{ID: 1, Reporter: 5}, Successor},
		"its own member":        {c{ID: 2, Origin: 8, Former: ids(5), Members: ids(5)}, c{ID: 1, Reporter: 5}, Unrelated},
		"twice from level 1":    {c{Origin: 8, Former: ids(4, 5)}, c{Origin: 9, Former: ids(5)}, Sibling},
	} {
		if got := Relate(r.a, r.b); got != r.want {
			t.Errorf("%s: got %s, want %s", name, got, r.want)
		}
		want, differs := reverse[r.want]
		if !differs {
			want = r.want
		}
		if got := Relate(r.b, r.a); got != want {
			t.Errorf("%s, reversed: got %s, want %s", name, got, want)
		}
	}
}

// An undo returns to the data of 7, and gives up the first rebuild 8.
func TestUndoReplacesBothClusters(t *testing.T) {
	undone := Of(&peerpb.InfoResponse{ClusterId: 3, Origin: 9, Predecessor: &peerpb.Predecessor{
		Origin:  7,
		Members: []*rpcpb.Member{{ID: 1}},
		Rebuild: &coorddpb.Rebuild{GivenUp: []uint64{8}},
	}})
	for origin, want := range map[uint64]bool{7: true, 8: true, 6: false, 9: false, 0: false} {
		if got := undone.Replaces(Cluster{Origin: origin}); got != want {
			t.Errorf("origin %d: got %t", origin, got)
		}
	}
	if got := Relate(Of(nil), undone); got != Unrelated {
		t.Errorf("without a peer info: got %s", got)
	}
}

func TestBeside(t *testing.T) {
	type c = Cluster
	production := c{ID: 1, Origin: 7, Reporter: 4}
	staging := c{ID: 2, Origin: 8, IsCopy: true, Source: 7}
	rebuilt := c{ID: 4, Origin: 11, IsCopy: true, Source: 7, Predecessor: 8}
	for name, r := range map[string]struct {
		a, b Cluster
		want bool
	}{
		"copy and source":              {staging, production, true},
		"the source is rebuilt twice":  {staging, c{ID: 3, Origin: 10, Predecessor: 9}, true},
		"copy of a copy":               {c{ID: 3, Origin: 9, IsCopy: true, Source: 8}, staging, true},
		"copy of a copy, and source":   {c{ID: 3, Origin: 9, IsCopy: true, Source: 8}, production, true},
		"both are rebuilt":             {rebuilt, c{ID: 3, Origin: 9, Predecessor: 7}, true},
		"two successors of the copy":   {rebuilt, c{ID: 3, Origin: 9, Predecessor: 8}, false},
		"no copy":                      {c{ID: 3, Origin: 9}, production, false},
		"two copies":                   {c{ID: 3, Origin: 9, IsCopy: true, Source: 7}, staging, false},
		"member without the record":    {c{ID: 2, Origin: 8}, staging, false},
		"restored from the copy":       {c{ID: 3, Origin: 9, Predecessor: 8}, staging, false},
		"the copy has given it up":     {c{ID: 3, IsCopy: true, Source: 6, GivenUp: []uint64{7}}, production, false},
		"the copy replaces its member": {c{ID: 3, IsCopy: true, Source: 6, Former: []uint64{4}}, production, false},
	} {
		if Beside(r.a, r.b) != r.want || Beside(r.b, r.a) != r.want {
			t.Errorf("%s: want %t in both directions", name, r.want)
		}
	}
}

func TestMatches(t *testing.T) {
	type c = Cluster
	for name, r := range map[string]struct {
		cluster, record Cluster
		want            bool
	}{
		"same":                    {c{ID: 1, Origin: 7}, c{ID: 1, Origin: 7}, true},
		"record without origin":   {c{ID: 1, Origin: 7}, c{ID: 1}, true},
		"cluster without origin":  {c{ID: 1}, c{ID: 1, Origin: 7}, false},
		"wiped and begun anew":    {c{ID: 1, Origin: 8}, c{ID: 1, Origin: 7}, false},
		"another id":              {c{ID: 2, Origin: 7}, c{ID: 1, Origin: 7}, false},
		"record without anything": {c{ID: 1, Origin: 7}, c{}, false},
	} {
		if got := r.cluster.Matches(r.record); got != r.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

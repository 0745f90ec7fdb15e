package splitbrain

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/base/patience"
)

// This file turns what the archive shows of successors into answers.

// archiveWait is the time after its start for which a member waits for the listing of its archive.
// Waiting for DNS does not count.
const archiveWait = 4 * time.Second

// Successor is a later cluster that the archive of a member shows.
type Successor struct {
	Origin   uint64
	Here     bool // it has served at the address of one of our voters
	Outlived bool // our cluster has had a quorum since
}

// Noted replaces the successors that the archive shows. The latest comes first.
func (k *Keeper) Noted(successors []Successor) {
	switch old := k.noted.Swap(&successors); {
	case old == nil:
		close(k.archiveListed)
		if len(successors) > 0 {
			k.Wake()
		}
	case !slices.Equal(*old, successors):
		k.Wake()
	}
}

// awaitArchive waits for the first call of Noted, unless the cluster of this member already has a leader.
func (k *Keeper) awaitArchive(ctx context.Context, answers []answer) {
	rest := archiveWait - time.Since(k.began) + patience.System.Waited(k.began, patience.AnyName)
	if own, _ := k.facts(answers).sides(); k.o.Archive == "" || k.admitted || rest <= 0 || own.has(hasLeader) {
		return
	}
	limited, cancel := patience.WithTimeoutFor(ctx, time.Now(), rest, patience.AnyName)
	defer cancel()
	select {
	case <-k.archiveListed:
	case <-limited.Done():
	}
	if ctx.Err() == nil && k.noted.Load() == nil {
		k.o.Logger.Warn("the archive does not answer, so this member starts without knowing whether a restored cluster has taken its place",
			zap.String("backup-url", k.o.Archive))
	}
}

// withSuccessors returns the facts with the successors in the archive.
func (f facts) withSuccessors(successors []Successor) facts {
	f.successors = successors
	f.answers = slices.Clone(f.answers)
	for i, a := range f.answers {
		f.answers[i] = f.withLineage(a)
	}
	return f
}

// withLineage makes an answer from our own addresses and settings show what the archive knows: that its cluster is our
// successor. A card names only the last predecessor.
func (f facts) withLineage(a answer) answer {
	if _, noted := f.noted(a.Card.GetOrigin()); noted && a.Known && !succeeds(a.Card, f.self) {
		a.Sibling = samePredecessor(f.self, a.Card)
		a.Card = proto.CloneOf(a.Card)
		a.Card.Predecessor = &peerpb.Predecessor{Origin: f.self.Origin, Members: a.Card.Predecessor.GetMembers()}
	}
	return a
}

// noted returns what the archive shows of the cluster with an origin.
func (f facts) noted(origin uint64) (Successor, bool) {
	if i := slices.IndexFunc(f.successors, func(s Successor) bool { return s.Origin == origin }); i >= 0 {
		return f.successors[i], true
	}
	return Successor{}, false
}

// onlyNoted reports whether the decision d raises the alarm SPLIT, but would not without the successors in the archive.
func (f facts) onlyNoted(d decision) bool {
	f.successors = nil
	return d.split != "" && decide(f).split == ""
}

// notedRival returns the latest successor at our addresses, with an answer that the archive gives in its place. So one
// order of an operator also overrules the earlier ones.
func (f facts) notedRival() (rival, bool) {
	i := slices.IndexFunc(f.successors, func(s Successor) bool { return s.Here })
	if i < 0 || f.overrules(sideID{Origin: f.successors[i].Origin}) {
		return rival{}, false
	}
	c := &card{Origin: f.successors[i].Origin, Predecessor: &peerpb.Predecessor{Origin: f.self.Origin}}
	return rival{sideID{Origin: c.Origin}, side{{
		URL:   f.archive,
		Known: true,
		Noted: true,
		Card:  c,
	}}}, true
}

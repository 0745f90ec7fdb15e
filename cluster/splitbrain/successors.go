package splitbrain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/protocol/errtext"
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
func (det *Detector) Noted(successors []Successor) {
	old := det.noted.Swap(&successors)
	if later := det.describeLater(&successors); later.exists() && later != det.describeLater(old) {
		det.o.Logger.Warn("another cluster may have replaced this one", zap.String("reason", later.reason),
			zap.String("next-step", advice.Steps(later.kind, advice.Values{})[0].Text))
	}
	switch {
	case old == nil:
		close(det.archiveListed)
		if len(successors) > 0 {
			det.Wake()
		}
	case !slices.Equal(*old, successors):
		det.Wake()
	}
}

// describeLater describes the latest successor at other addresses that our cluster has not outlived, if there is one.
// It may be a drill, so it changes no verdict.
func (det *Detector) describeLater(successors *[]Successor) problem {
	if successors == nil {
		return problem{}
	}
	for _, s := range *successors {
		if !s.Here && !s.Outlived {
			reason := fmt.Sprintf("the archive %s shows that a later cluster (origin %016x) %s",
				det.o.Archive, s.Origin, errtext.LaterCluster)
			return problemOf(advice.ContestedByLater, reason, det.o.DataDir)
		}
	}
	return problem{}
}

// awaitArchive waits for the first call of Noted, unless the cluster of this member already has a leader.
func (det *Detector) awaitArchive(ctx context.Context, answers []answer) {
	rest := archiveWait - time.Since(det.began) + dial.System.Waited(det.began, dial.AnyName)
	if own, _ := det.facts(answers).sides(); det.o.Archive == "" || det.admitted || rest <= 0 || own.has(hasLeader) {
		return
	}
	limited, cancel := dial.WithTimeoutFor(ctx, time.Now(), rest, dial.AnyName)
	defer cancel()
	select {
	case <-det.archiveListed:
	case <-limited.Done():
	}
	if ctx.Err() == nil && det.noted.Load() == nil {
		det.o.Logger.Warn("the archive does not answer, so this member starts without knowing whether a restored cluster has taken its place",
			zap.String("backup-url", det.o.Archive))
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
// successor. A peer info names only the last predecessor.
func (f facts) withLineage(a answer) answer {
	if _, noted := f.noted(a.Info.GetOrigin()); noted && a.Known && !succeeds(a.Info, f.self) {
		a.Sibling = samePredecessor(f.self, a.Info)
		a.Info = proto.CloneOf(a.Info)
		a.Info.Predecessor = &peerpb.Predecessor{Origin: f.self.Origin, Members: a.Info.Predecessor.GetMembers()}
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
	return d.split.exists() && !decide(f).split.exists()
}

// notedConflict returns the latest successor at our addresses, with an answer that the archive gives in its place. So
// one order of an operator also overrules the earlier ones.
func (f facts) notedConflict() (conflictingCluster, bool) {
	i := slices.IndexFunc(f.successors, func(s Successor) bool { return s.Here })
	if i < 0 || f.overrules(sideID{Origin: f.successors[i].Origin}) {
		return conflictingCluster{}, false
	}
	c := &peerInfo{Origin: f.successors[i].Origin, Predecessor: &peerpb.Predecessor{Origin: f.self.Origin}}
	return conflictingCluster{sideID{Origin: c.Origin}, clusterView{{
		URL:   f.archive,
		Known: true,
		Noted: true,
		Info:  c,
	}}}, true
}

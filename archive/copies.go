package archive

// This file keeps a cluster that was made with --as-copy out of the archives of others, and orders the copies in an
// archive of their own.

import (
	"context"
	"fmt"
	"slices"
)

// Copy describes a cluster that was made for staging or tests.
type Copy struct {
	// Source is the origin of the cluster from whose data it was made, or 0 if that had none.
	Source uint64
	// GivenUp has the origins of the clusters whose place it has taken, as far as its rebuild has seen them.
	GivenUp []uint64
}

// Foreign is the error of [Archive.CheckCopy] for an archive that belongs to another cluster.
type Foreign struct {
	Location string
	Origin   uint64
	// Source is set if that cluster is the source of the copy.
	Source bool
}

// Error returns the reason and the next step.
func (f Foreign) Error() string {
	whose := "a cluster that is no copy"
	if f.Source {
		whose = "its source"
	}
	return fmt.Sprintf("this cluster is a copy, so it does not write to %s, which has the backups of %s "+
		"(origin %016x): give the copy a --backup-url of its own, or none", f.Location, whose, f.Origin)
}

// CheckCopy returns [Foreign] unless a copy may write to the archive. It may if it replaces each cluster that has a
// newest state there. Otherwise a restore of such a cluster would need a choice, or take the data of the copy.
// origin is that of the copy, or 0 if it has none yet.
func (a *Archive) CheckCopy(ctx context.Context, origin uint64, own Copy) error {
	t, err := a.listTop(ctx)
	if err != nil || notedAsCopy(t.notes, origin) {
		return err
	}
	c, err := a.Load(ctx)
	if err != nil {
		return err
	}
	if c.cluster(own.Source) != nil && !c.isCopy(own.Source) {
		return Foreign{a.Location, own.Source, true}
	}
	for _, w := range c.ends() {
		if other := w.End().Origin; other != origin && !c.replacedBy(other, own) {
			return Foreign{a.Location, other, false}
		}
	}
	return nil
}

// replacedBy reports whether a copy takes the place of the cluster with an origin. A shared address does not show that,
// because a copy may run on a retired machine of production.
func (c *Catalog) replacedBy(origin uint64, own Copy) bool {
	return c.isCopy(origin) || slices.Contains(own.GivenUp, origin)
}

// isCopy reports whether a cluster is a copy, or continues one in this archive.
func (c *Catalog) isCopy(origin uint64) bool {
	// The parents in a damaged archive may form a cycle.
	for range c.Clusters {
		cluster := c.cluster(origin)
		if cluster == nil {
			break
		}
		if notedAsCopy(c.notes, origin) {
			return true
		}
		origin = cluster.Parent
	}
	return false
}

func notedAsCopy(notes []note, origin uint64) bool {
	return slices.ContainsFunc(notes, func(n note) bool { return n.kind == copied && n.origin == origin })
}

// beginCopy is NoteBeginning for a copy that was made from the data of its source.
func (c *Catalog) beginCopy(ctx context.Context, b Beginning) error {
	passed := slices.DeleteFunc(c.ends(), func(w *Window) bool {
		return !c.replacedBy(w.End().Origin, *b.Copy) || b.Began.precedes(w)
	})
	return c.writeTurn(ctx, claim{kind: begins, at: Position{Origin: b.Origin}}, endsOf(passed))
}

package splitbrain

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/pkg/vfs"
)

// This file carries an operator's choice against a successor to the archive. Only the member can write there, because
// the command lacks its settings and credentials. The choice is part of the record, so it outlasts a crash and an
// outage of the archive.

// choicePrefix begins the name of an empty file that asks the member to record an order in its archive. The time of the
// order follows, in milliseconds since 1970. A member may be unable to read the contents of a file that root has
// written.
const choicePrefix = layout.ChoicePrefix

// Choice is an order of Overrule against a successor. It never changes.
type Choice struct {
	Successor uint64   `json:"successor"` // the origin of the successor
	UnixMs    int64    `json:"unixMs"`    // the time of the order
	Archive   string   `json:"archive"`   // the location of the archive
	Outcome   *Outcome `json:"outcome,omitempty"`
}

// Outcome is what has become of a Choice in the archive.
type Outcome struct {
	Declined string    `json:"declined,omitempty"` // why it was not recorded
	Serves   bool      `json:"serves,omitempty"`   // it was declined because the successor still has a leader
	Omitted  []Omitted `json:"omitted,omitempty"`
}

// Omitted describes the writes to a later cluster, which a restore omits after a Choice.
type Omitted struct {
	Position string    `json:"position"`    // the position at which they end
	To       time.Time `json:"to,omitzero"` // the time of the last change
}

// restoredConflict returns the origin of the restored or recovered cluster for which the member is quarantined, or 0.
// It also returns 0 for a copy, whose order concerns no conflicting cluster.
func (r record) restoredConflict() uint64 {
	if r.Original != "" || r.Conflict == nil || r.Conflict.Info.Predecessor == nil {
		return 0
	}
	return r.Conflict.Info.Origin
}

// ReadChoice returns the last Choice of the member with the directory dir, or nil. conflict is the origin of the
// restored cluster for which the member is still quarantined, or 0.
func ReadChoice(files vfs.FS, dir string) (last *Choice, conflict uint64, err error) {
	r, err := load(files, dir)
	return r.Choice, r.restoredConflict(), err
}

// askForChoice replaces the files with choicePrefix by one for the present, if the order concerns a restored cluster.
func askForChoice(files vfs.FS, dir string, r record) error {
	if _, err := takeChoiceTime(files, dir); err != nil || r.restoredConflict() == 0 {
		return err
	}
	return createEmpty(files, dir, fmt.Sprint(choicePrefix, time.Now().UnixMilli()))
}

// takeChoiceTime deletes the files with choicePrefix, and returns the latest of their times, or 0.
func takeChoiceTime(files vfs.FS, dir string) (unixMs int64, _ error) {
	names, err := files.List(dir)
	for _, name := range names {
		rest, ok := strings.CutPrefix(name, choicePrefix)
		if ms, invalid := strconv.ParseInt(rest, 10, 64); ok && invalid == nil {
			unixMs, err = max(unixMs, ms), errors.Join(err, files.Remove(filepath.Join(dir, name)))
		}
	}
	return unixMs, err
}

// choose makes an order a Choice, if the conflicting cluster is a successor. It must be called before the record
// forgets the conflicting cluster.
func (det *Detector) choose() {
	// An error can be ignored: the command reports a missing choice, and deletes files that are left.
	unixMs, _ := takeChoiceTime(det.o.FS, det.o.Dir)
	if conflict := det.rec.restoredConflict(); unixMs != 0 && conflict != 0 && det.o.Archive != "" && succeeds(det.rec.Conflict.Info, det.o.Self()) {
		det.choice.Store(&Choice{Successor: conflict, UnixMs: unixMs, Archive: det.o.Archive})
	}
}

// pendingChoice returns the Choice that has no outcome yet, or nil.
func (det *Detector) pendingChoice() *Choice {
	if c := det.choice.Load(); c != nil && c.Outcome == nil {
		return c
	}
	return nil
}

// reviewChoice declines the pending Choice if the successor has answered with a leader, because a restore would omit
// the writes of a cluster that still serves. Otherwise it releases the Choice to AwaitChoice.
func (det *Detector) reviewChoice(answers []answer) {
	c := det.pendingChoice()
	if c == nil {
		return
	}
	for _, a := range answers {
		if a.Info.GetOrigin() == c.Successor && hasLeader(a) {
			declined := *c
			declined.Outcome = &Outcome{
				Declined: "the other cluster still has a leader, and answers at " + a.URL,
				Serves:   true,
			}
			if det.choice.CompareAndSwap(c, &declined) {
				det.o.Logger.Warn("the choice of coordd overrule is not recorded in the archive; stop one of the two clusters, and see `coordd backup list`",
					zap.String("backup-url", c.Archive), zap.String("reason", declined.Outcome.Declined))
			}
			return
		}
	}
	det.reviewed.Store(c)
	clock.Wake(det.chosen)
}

// AwaitChoice returns the Choice that has no outcome yet, after a round in which the successor had no leader. It waits
// for one, and returns nil when ctx ends. Only one goroutine may call it.
func (det *Detector) AwaitChoice(ctx context.Context) *Choice {
	for ctx.Err() == nil {
		if c := det.pendingChoice(); c != nil && c == det.reviewed.Load() {
			return c
		}
		select {
		case <-det.chosen:
		case <-ctx.Done():
		}
	}
	return nil
}

// Settle sets the outcome of a result of AwaitChoice, unless a later order has replaced it.
func (det *Detector) Settle(c *Choice, outcome Outcome) {
	settled := *c
	settled.Outcome = &outcome
	// The archive has the last word, also if reviewChoice has declined c in the meantime.
	for now := det.choice.Load(); now.UnixMs == c.UnixMs && !det.choice.CompareAndSwap(now, &settled); {
		now = det.choice.Load()
	}
	det.Wake()
}

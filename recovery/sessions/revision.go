package sessions

// This file raises the revision for the keys of stand-ins, and lets the start of the cluster continue from there.

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/protocol"
)

// The record is a row in the bucket of the cluster, which all releases ignore if they do not know it. It has the
// revision that End has found, and the one that it has left. So it has no meaning once the revision has changed.
const (
	recordKey    = "sessionsEnded"
	recordFormat = "%d %d"
)

// These numbers give the first revision of stand-ins without a time.
const (
	// timelessFloor is above the revisions of a cluster that was never restored, and below each revision clock.
	timelessFloor = 1 << 40
	// timelessGap passes the first of the lost writes. The clock counts it in less time than a start takes.
	timelessGap = 1 << 12
)

// raise raises the revision as the start of a restored cluster would. It returns the revision before that. The times of
// the revisions stay until the start, which compares them with its clock.
func raise(m *apply.Machine, o Options) (found int64, err error) {
	if o.Clock != "" {
		if err := m.SetClockKeepingLevel(o.Clock); err != nil {
			return 0, err
		}
		m.Publish()
	}
	found = m.KV.Revision()
	raised := max(found+timelessGap, timelessFloor)
	if !o.Now.IsZero() {
		raised = apply.FirstRevision(m.Members.Level(), found, o.Now)
	}
	return found, raiseTo(m, raised)
}

// raiseTo raises the revision, and compacts all earlier ones.
func raiseTo(m *apply.Machine, revision int64) error {
	if err := m.KV.Raise(revision); err != nil {
		return err
	}
	m.Quotas.Compacted(revision)
	m.Publish()
	return nil
}

// record stores the revision that End has found.
func record(m *apply.Machine, found int64) {
	m.Backend.Put(backend.BucketCluster, []byte(recordKey), fmt.Appendf(nil, recordFormat, found, m.KV.Revision()))
}

// File is a data file.
type File interface {
	Get(bucket backend.Bucket, key []byte) (value []byte, ok bool)
}

// Found returns the revision that [End] has found in a file, if it has left the given one. Otherwise it returns the
// given revision. No client has seen a revision between the two.
func Found(file File, revision int64) int64 {
	value, _ := file.Get(backend.BucketCluster, []byte(recordKey))
	var found, left int64
	if _, err := fmt.Sscanf(string(value), recordFormat, &found, &left); err != nil || left != revision {
		return revision
	}
	return found
}

// FirstRevision is like [apply.FirstRevision], but keeps the number of digits that [End] has chosen for the file.
func FirstRevision(file File, level member.Level, revision int64, now time.Time) int64 {
	found := Found(file, revision)
	first := apply.FirstRevision(level, found, now)
	gainsDigits := revision < protocol.FirstLongRevision && first >= protocol.FirstLongRevision
	clockWentBack := found != revision && gainsDigits
	if clockWentBack {
		return revision + 1
	}
	return max(first, revision+1)
}

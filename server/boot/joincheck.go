package boot

// This file keeps a member from joining a cluster that has begun empty while nobody could see this member's backups.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/recovery/rebuild"
	"github.com/coordd/coordd/server/backup"
)

// joinCheck compares the backups of a member without data with a running cluster. One goroutine at a time may use it.
type joinCheck struct {
	backups
	// saved and archived are the last readable listings, so a failure of a place does not end an objection.
	saved    []backup.Header
	archived []*archive.Cluster
	listed   time.Time
	// profiles describes snapshots by their paths, since counting keys reads the whole file.
	profiles map[string]lineage.Profile
	// last is the last result. It is repeated until the next listing, because each new reason is logged.
	last struct {
		origin    uint64
		objection string
	}
}

func newJoinCheck(c Config) *joinCheck {
	return &joinCheck{backups: newBackups(c), profiles: map[string]lineage.Profile{}}
}

// objectionAt is like objection, for the cluster of the member at a peer URL.
func (j *joinCheck) objectionAt(ctx context.Context, url string) string {
	if !j.hasBackupSettings() {
		return ""
	}
	asking, cancel := dial.WithTimeout(ctx, j.RequestTimeout)
	defer cancel()
	info, err := j.info(asking, url)
	if err != nil {
		return fmt.Sprintf("cannot ask the member at %s for its cluster: %v", url, err)
	}
	return j.objection(ctx, info)
}

// objection returns why the member must not join the cluster in a peer info, or "". It objects only by proof.
func (j *joinCheck) objection(ctx context.Context, info *peerpb.InfoResponse) string {
	// A cluster names only its last predecessor, so any backup may be of an ancestor. Format level 1 has no origins.
	if info.Predecessor != nil || info.Origin == 0 && info.ClusterVersion != "" {
		return ""
	}
	if time.Since(j.listed) >= goneAfter {
		j.list(ctx)
	} else if j.last.origin == info.Origin {
		return j.last.objection
	}
	j.last.origin = info.Origin
	j.last.objection = j.compare(ctx, info)
	return j.last.objection
}

// list lists both places. It does not wait for a bucket that is down.
func (j *joinCheck) list(ctx context.Context) {
	if j.BackupDir != "" {
		if saved, err := j.dir.Newest(ctx); err == nil {
			j.saved = saved
		}
	}
	if j.Archive != nil {
		ctx, cancel := dial.WithTimeout(ctx, j.RequestTimeout)
		defer cancel()
		if archived, err := j.Archive.Clusters(ctx); err == nil {
			j.archived = archived
		}
	}
	j.listed = time.Now()
}

// compare returns the objection for the last listings, or "".
func (j *joinCheck) compare(ctx context.Context, info *peerpb.InfoResponse) string {
	others := cmp.Or(j.otherSnapshots(ctx, info), j.otherArchive(info))
	switch {
	case others == "":
		return ""
	case info.Origin == 0:
		return "the cluster is still bootstrapping, so this member cannot compare it with its backups yet"
	}
	return fmt.Sprintf("its backups are not of the running cluster, and that cluster was not restored from any backup. "+
		"The running cluster has %v. %s. To restore the backups, %s. To give up the backups and join, %s",
		lineage.ProfileOf(info), others, j.howToRebuild(), j.howToGiveUp())
}

// otherSnapshots describes the snapshots of the clusters that have run at the addresses of a running one, or of this
// member. It returns "" if the running cluster has a snapshot, too. Neighbours that share the directory do not count.
func (j *joinCheck) otherSnapshots(ctx context.Context, info *peerpb.InfoResponse) string {
	if slices.ContainsFunc(j.saved, func(h backup.Header) bool { return h.Origin == info.Origin }) {
		return ""
	}
	here := slices.Clone(j.PeerURLs)
	for _, m := range info.Members {
		here = append(here, m.PeerURLs...)
	}
	var sentences []string
	for _, h := range j.saved {
		if !splitbrain.SharesHost(here, h.PeerURLs...) {
			continue
		}
		if _, known := j.profiles[h.Path]; !known {
			j.profiles[h.Path] = rebuild.ProfileOfSnapshot(ctx, h.Path)
		}
		sentences = append(sentences, fmt.Sprintf("The snapshot %s has %v", h.Path, j.profiles[h.Path]))
	}
	return strings.Join(sentences, ". ")
}

// otherArchive describes the archive if it has clusters, but not the running one. Otherwise it returns "".
func (j *joinCheck) otherArchive(info *peerpb.InfoResponse) string {
	running := func(c *archive.Cluster) bool { return c.Origin == info.Origin }
	if len(j.archived) == 0 || slices.ContainsFunc(j.archived, running) {
		return ""
	}
	windows := j.archived[len(j.archived)-1].Windows
	return fmt.Sprintf("The archive %s was %v, and `coordd rebuild --dry-run` counts its keys",
		j.Archive.Location, lineage.Profile{Written: windows[len(windows)-1].LastChange()})
}

package sim

// This file has the disasters in which an operator meets data of more than one cluster.

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/server"
)

// stagingKey is a key that only staging has.
const stagingKey = "drill/999999"

// beginEmpty wipes enough voters to bootstrap again. They restart, serve, and take writes before the operator comes.
func (u *rebuilder) beginEmpty() {
	wiped, rest := u.divide()
	if u.production.join || u.oneIn(3) {
		wiped = slices.Concat(wiped, rest)
	}
	survivors := u.shuffled(wiped...)
	if u.bucket == nil && (len(survivors) == 0 || u.oneIn(2)) {
		u.saveSnapshot()
	}
	u.strike(u.stations, u.shuffled()[0])
	for _, s := range wiped {
		u.wipe(s)
	}
	u.excuseDestroyed()
	if u.serveEmpty(wiped, survivors); u.failed() {
		return
	}
	s := u.richest()
	if len(survivors) > 0 && u.oneIn(2) {
		// A cluster serves, so the operator first tries to return to it.
		u.shutDown(s)
		u.expect(u.rejoin(wiped[0], false, s)[0], "unrelated")
	}
	if hasBackups := u.bucket != nil || u.snapshot != ""; hasBackups && u.oneIn(3) {
		s = wiped[0]
	}
	if u.oneIn(2) {
		u.shutDown(u.stations...)
	}
	u.rebuildByRefusals(s, rebuildFlags{})
	u.shutDown(u.stations...)
	u.servesEmpty.Store(false)
	u.emptyUntil = u.now()
	u.finishAt(s)
}

// serveEmpty starts the wiped members as an empty cluster, and later perhaps the survivors.
func (u *rebuilder) serveEmpty(wiped, survivors []*station) {
	if !u.bootstrapEmpty(wiped) {
		return
	}
	u.shutDown(wiped...)
	u.boot(membersAt(wiped)...)
	if !u.awaitServing(membersAt(wiped)...) {
		return
	}
	if u.snapshot != "" {
		u.saveBeside(membersAt(wiped), u.dir)
	}
	if u.oneIn(2) {
		u.boot(membersAt(survivors)...)
	}
	u.idle(3 * time.Second)
}

// bootstrapEmpty starts wiped members, and reports whether they serve. Beside a backup, they would wait, so they get
// their settings for backups only with their next start.
func (u *rebuilder) bootstrapEmpty(wiped []*station) bool {
	u.reached(wipedMembersServe)
	u.servesEmpty.Store(true)
	u.emptyFrom, u.emptyUntil = u.now(), math.MaxInt64
	var first atomic.Bool
	first.Store(true)
	defer first.Store(false)
	for _, s := range wiped {
		s.beganEmpty = true
		s.set(func() {
			others := s.flags
			s.flags = func(cfg *server.Config) {
				others(cfg)
				cfg.Archive.Restore = cfg.Archive.Restore && !u.servesEmpty.Load()
				if first.Load() {
					cfg.Archive.Archive = nil
					cfg.Backup.Dir = ""
				}
			}
		})
	}
	u.boot(membersAt(wiped)...)
	return u.awaitServing(membersAt(wiped)...)
}

// saveBeside saves a snapshot of a cluster in a directory, with a later time in its name than that of production.
func (u *rebuilder) saveBeside(cluster []*member, dir string) (path string) {
	path = filepath.Join(dir, "coordd-20000102T000000Z-2.db")
	u.must(os.MkdirAll(dir, 0o700))
	u.insistAt(cluster, "save a snapshot", func(ctx context.Context, n *server.Node) error { return save(ctx, n, path) })
	u.holds[path] = u.keysOfFile(path)
	return path
}

// shareBackups loses the quorum or all disks. The newest snapshot in the --backup-dir, or one in --from, is of staging.
func (u *rebuilder) shareBackups() {
	if u.bucket == nil || u.oneIn(2) {
		u.saveSnapshot()
	}
	var f rebuildFlags
	if u.oneIn(3) {
		f.From = append(f.From, datadir.Dir{Root: u.saveStaging(filepath.Join(u.dir, "downloads"))})
	} else {
		u.saveStaging(u.dir)
	}
	lost, _ := u.divide()
	if u.oneIn(2) {
		lost = slices.Concat(u.divide())
	}
	u.strike(u.stations, u.shuffled()[0])
	for _, s := range lost {
		u.wipe(s)
	}
	u.excuseDestroyed()
	s := u.richest()
	if u.oneIn(3) {
		s = lost[0]
	}
	u.rebuildByRefusals(s, f)
	u.finishAt(s)
}

// saveStaging runs staging for a while, and returns the path of its snapshot in a directory. Staging begins empty, or
// as a copy of production. Its member has the name of one of production.
func (u *rebuilder) saveStaging(dir string) string {
	u.reached(snapshotOfStaging)
	x := &installation{role: "staging"}
	if u.oneIn(2) {
		u.bootstrap(x, 1)
	} else {
		u.save(u.production)
		u.restoreAt(x, u.production.snapshots[u.saved-1], u.take(1, nil))
	}
	u.call(x, "write", func(ctx context.Context, n *server.Node) error {
		_, err := n.Put(ctx, &rpcpb.PutRequest{Key: []byte(stagingKey)})
		return err
	})
	path := u.saveBeside(x.members(), dir)
	u.retire(x)
	return path
}

// loseRebuilt loses the quorum, and then the disk of the rebuilt member, at any step of the procedure.
func (u *rebuilder) loseRebuilt() {
	if u.bucket == nil {
		u.saveSnapshot()
	}
	majority, minority := u.divide()
	first := minority[0]
	u.strike(u.stations, first)
	for _, s := range majority[u.rng.IntN(2):] {
		u.wipe(s)
	}
	u.excuseDestroyed()
	u.split = true
	u.expect(u.rebuild(rebuildFlags{}, first), "done")
	if !u.oneIn(4) && u.startRebuilt(first) {
		u.rejoinSome(first)
	}
	if u.failed() {
		return
	}
	u.reached(rebuiltMemberLost)
	u.timeline.add("fault", "begins: the rebuilt member loses its disk")
	u.idle(time.Second)
	u.crash(membersAt(u.stations)...)
	// The last requests reach the bucket.
	time.Sleep(3 * time.Second)
	u.wipe(first)
	u.excuseDestroyed()
	s := u.richest()
	u.rebuildByRefusals(s, rebuildFlags{})
	u.finishAt(s)
}

// rejoinSome prepares some of the other machines, and may start one of them.
func (u *rebuilder) rejoinSome(winner *station) {
	others := u.shuffled(winner)
	prepared := others[:u.rng.IntN(len(others)+1)]
	if len(prepared) > 0 && u.prepare(winner, prepared...) && u.oneIn(2) {
		u.admit(winner, prepared[0])
	}
}

// finishAt starts a rebuilt member, and lets all others rejoin.
func (u *rebuilder) finishAt(s *station) {
	if !u.startRebuilt(s) {
		return
	}
	u.rejoinAll(s)
	if u.bucket != nil && u.archivedKeys() == nil {
		// Another cluster has written to the archive, too.
		u.preferTimeline(s)
	}
}

package main

// This file has the workloads in which an operator maintains a cluster while pods are updated.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/pkg/pace"
	"github.com/coordd/coordd/pkg/vfs"
)

const (
	keptLeases   = 30
	keptLeaseTTL = 5 // seconds
)

// operator runs steps on the cluster of a plane.
type operator struct {
	*plane
	stay   []*member // the members that clients use; the first one was the leader at the start
	victim *member   // the follower that is stopped and replaced, or nil in a cluster without a spare vote
	peers  []string  // peer URLs of the victim
	steps  []step
	lost   atomic.Int64 // leases
	f      figures
}

// step is the record of a task.
type step struct {
	name string
	period
}

// newOperator fills the cluster with pods. The caller must call close.
func (t *trial) newOperator(ctx context.Context) (*operator, error) {
	leader, err := t.leader(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.Index(t.nodes, leader)
	o := &operator{stay: slices.Concat(t.nodes[i:], t.nodes[:i]), f: figures{failedSteps: 0}}
	if last := len(o.stay) - 1; last >= 2 {
		o.victim, o.stay = o.stay[last], o.stay[:last]
	}
	if o.plane, err = t.newPlane(ctx, podMix, o.stay); err != nil {
		return nil, err
	}
	if err = o.fill(ctx, t.megabytes*(1e6/podBytes)); err == nil {
		err = o.awaitServing(ctx, t.nodes...)
	}
	if err != nil {
		o.close()
		return nil, err
	}
	return o, nil
}

// kubeJoin replaces a member that was lost before the writes began. The step before has no upkeep, so the
// replacement gets no lists either. But one that takes long has to cope with compactions.
func kubeJoin(ctx context.Context, t *trial) (figures, error) {
	o, err := t.newOperator(ctx)
	if err != nil {
		return nil, err
	}
	defer o.close()
	if err := o.removeVictim(ctx); err != nil {
		return nil, err
	}
	return o.underLoad(ctx, func() {
		_ = o.idle(ctx) // a disk that is still busy with the fill would raise the p99 before, and flatter the ratio
		o.do(ctx, "before", o.idle)
		o.startCompactions()
		o.do(ctx, "replacement", o.addVictim)
	})
}

// kubeDay runs all steps, with watch caches and leases.
func kubeDay(ctx context.Context, t *trial) (figures, error) {
	o, err := t.newOperator(ctx)
	if err != nil {
		return nil, err
	}
	defer o.close()
	if err := o.startCaches(ctx); err != nil {
		return nil, err
	}
	for range keptLeases {
		o.every(10*time.Millisecond, o.keepLease)
	}
	f, err := o.underLoad(ctx, func() {
		o.do(ctx, "before", o.idle)
		o.do(ctx, "compaction", o.compact)
		o.startUpkeep()
		for i, m := range o.stay[:min(2, len(o.stay))] {
			name := "defragmentation of " + []string{"the leader", "a follower"}[i]
			o.do(ctx, name, func(ctx context.Context) error {
				_, err := o.admin.Defragment(ctx, m.address)
				return err
			})
		}
		o.do(ctx, "backup", o.backUp)
		if o.victim != nil {
			o.do(ctx, "outage", func(ctx context.Context) error {
				return errors.Join(o.victim.end(ctx, syscall.SIGKILL), sleep(ctx, t.outage))
			})
			o.do(ctx, "catch-up", o.restartVictim)
			o.do(ctx, "removal", o.removeVictim)
			o.do(ctx, "replacement", o.addVictim)
		}
		o.do(ctx, "after", o.idle) // leases expire that the last step has delayed
	})
	if err == nil {
		f[lostLeases] = float64(o.lost.Load())
	}
	return f, err
}

// underLoad runs steps while pods are updated, and returns the figures of all steps.
func (o *operator) underLoad(ctx context.Context, steps func()) (figures, error) {
	first, err := o.header(ctx)
	if err != nil {
		return nil, err
	}
	finish := o.startWrites(ctx, float64(o.putRate))
	if err = errors.Join(awaitGrowth(ctx, &o.written, 0), sleep(ctx, o.time/5)); err == nil {
		steps()
	}
	writes := finish()
	if err != nil {
		return nil, err
	}
	last, err := o.header(ctx)
	if err != nil {
		return nil, err
	}
	f := o.f
	for i, s := range o.steps {
		name := fmt.Sprintf("%02d %s: ", i+1, s.name) // tables sort by name
		l, rate := s.of(writes)
		f[name+"time, s"], f[name+"puts/s"] = (s.to - s.from).Seconds(), rate
		f[name+p99], f[name+slowest] = ms(l.quantile(.99)), ms(l.quantile(1))
		if before, _ := o.steps[0].of(writes); i > 0 && len(before) > 0 {
			f[name+"p99 divided by that before"] = float64(l.quantile(.99)) / float64(before.quantile(.99))
		}
	}
	all := period{o.steps[0].from, o.steps[len(o.steps)-1].to}
	l, _ := all.of(writes)
	f[slowPuts], f[slowest] = float64(l.above(objective)), ms(l.quantile(1))
	f[elections], f[errorCount] = float64(last.RaftTerm-first.RaftTerm), float64(o.failed.Load())
	if len(o.caches) > 0 {
		o.watchFigures(f, all, writes)
	}
	return f, o.keepSeconds(writes)
}

// header returns the header of a linearizable read.
func (o *operator) header(ctx context.Context) (h *pb.ResponseHeader, err error) {
	err = await(ctx, func() error {
		r, err := o.admin.Get(ctx, "header")
		if err == nil {
			h = r.Header
		}
		return err
	})
	return h, err
}

// do runs a step for at most -limit. A failure is counted, so that the other figures are not lost.
func (o *operator) do(ctx context.Context, name string, task func(context.Context) error) {
	if ctx.Err() != nil {
		return
	}
	limited, cancel := context.WithTimeout(ctx, o.stepLimit)
	defer cancel()
	from := o.now()
	err := task(limited)
	o.steps = append(o.steps, step{name, period{from, o.now()}})
	outcome := "done"
	if err != nil {
		o.f[failedSteps]++
		outcome = fmt.Sprint("failed: ", err)
	}
	fmt.Fprintf(o.log, "%s: %s, %.1f s: %s\n", o.name, name, (o.now() - from).Seconds(), outcome)
}

func (o *operator) idle(ctx context.Context) error { return sleep(ctx, o.time) }

// compact compacts the history, and waits until a member has removed the old revisions.
func (o *operator) compact(ctx context.Context) error {
	// The revision before that of the caches leaves the first periodic compaction something to do.
	_, err := o.admin.Compact(ctx, min(o.latest.Load(), o.cached())-1, clientv3.WithCompactPhysical())
	return err
}

// backUp reads a snapshot of the leader, and verifies its checksum. It stores nothing, because
// backups belong on another disk.
func (o *operator) backUp(ctx context.Context) error {
	c, err := newEtcdClient(addresses(o.stay[:1])) // events must not wait behind it on a connection
	if err != nil {
		return err
	}
	defer c.Close()
	r, err := c.SnapshotWithVersion(ctx)
	if err != nil {
		return err
	}
	defer r.Snapshot.Close()
	size, err := verifySnapshot(r.Snapshot)
	if err == nil && size < int64(o.megabytes)*1e6 {
		return fmt.Errorf("the snapshot has only %d bytes", size)
	}
	return err
}

// verifySnapshot reads data that end with their SHA-256, and returns their size.
func verifySnapshot(r io.Reader) (size int64, err error) {
	hash, buffer, held := sha256.New(), make([]byte, 1<<20), 0
	for err == nil {
		var n int
		n, err = r.Read(buffer[held:])
		data := max(0, held+n-sha256.Size)
		hash.Write(buffer[:data])
		size, held = size+int64(data), copy(buffer, buffer[data:held+n])
	}
	if !errors.Is(err, io.EOF) {
		return size, err
	}
	if !bytes.Equal(hash.Sum(nil), buffer[:held]) {
		return size, errors.New("the snapshot has a wrong checksum")
	}
	return size, nil
}

// keepLease grants a lease, and renews it until it is lost. etcd's client closes the channel if the
// lease has expired, or if no renewal was answered for one TTL.
func (o *operator) keepLease(ctx context.Context) error {
	lease, err := o.admin.Grant(ctx, keptLeaseTTL)
	if err != nil {
		return err
	}
	answers, err := o.admin.KeepAlive(ctx, lease.ID)
	if err != nil {
		return err
	}
	for range answers {
	}
	if ctx.Err() == nil {
		o.lost.Add(1)
	}
	return nil
}

// insist calls try until it succeeds or ctx ends. Members refuse changes for a while after others.
func insist(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil || sleep(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}

// restartVictim starts the victim, and waits until it has caught up.
func (o *operator) restartVictim(ctx context.Context) error {
	if err := o.victim.start(); err != nil {
		return err
	}
	err := insist(ctx, func() error { return askRange(ctx, o.victim) })
	o.countSnapshots("snapshots for the follower that was down")
	return err
}

// removeVictim kills the victim, removes it from the cluster, and deletes its data.
func (o *operator) removeVictim(ctx context.Context) error {
	list, err := o.admin.MemberList(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(list.Members, func(m *pb.Member) bool { return m.Name == o.victim.name })
	if i < 0 {
		return fmt.Errorf("the cluster has no member %s", o.victim.name)
	}
	o.peers = list.Members[i].PeerURLs
	if err := o.victim.end(ctx, syscall.SIGKILL); err != nil {
		return err
	}
	err = await(ctx, func() error {
		_, err := o.admin.MemberRemove(ctx, list.Members[i].ID)
		if errors.Is(err, rpctypes.ErrMemberNotFound) { // an earlier attempt has removed it
			return nil
		}
		return err
	})
	return errors.Join(err, removeGently(ctx, o.victim.dir))
}

// removeGently deletes a directory, and frees the space of its files in pieces. A lost member has a disk of its own.
// Here, freeing gigabytes at once would stop the flushes of the others for about a second.
func removeGently(ctx context.Context, dir string) error {
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		space := pace.Pin(path)
		defer space.Free(ctx.Done(), vfs.OS().Free)
		return os.Remove(path)
	})
	return errors.Join(err, os.RemoveAll(dir))
}

// addVictim adds the victim as a learner without data. It waits until the victim is a voter, and has
// caught up.
func (o *operator) addVictim(ctx context.Context) error {
	var id uint64
	err := insist(ctx, func() error {
		r, err := o.admin.MemberAddAsLearner(ctx, o.peers)
		if err == nil {
			id = r.Member.ID
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, m := range o.stay { // etcd ends if it asks a member that does not know it yet
		if err := insist(ctx, func() error { return askRange(ctx, m) }); err != nil {
			return err
		}
	}
	o.victim.args = append(o.victim.args, "--initial-cluster-state", "existing")
	if err := o.setVictimApart(); err != nil {
		return err
	}
	if err := o.victim.start(); err != nil {
		return err
	}
	defer o.countSnapshots(snapshots)
	return insist(ctx, func() error {
		if _, err := o.admin.MemberPromote(ctx, id); err != nil && !errors.Is(err, rpctypes.ErrMemberNotLearner) {
			return err
		}
		return askRange(ctx, o.victim)
	})
}

// setVictimApart makes the victim's next start resemble one on a machine of its own, if -apart is set.
func (o *operator) setVictimApart() (err error) {
	if o.apart == "" {
		return nil
	}
	if o.elsewhere, err = os.MkdirTemp(o.apart, "coordd-bench-"); err != nil {
		return err
	}
	m := o.victim
	m.program, m.args = "nice", slices.Concat([]string{"-n", strconv.Itoa(o.apartNice), m.program}, m.args, []string{"--data-dir", o.elsewhere})
	return nil
}

var receivedSnapshots = regexp.MustCompile(`(?m)^etcd_network_snapshot_receive_success\S* (\d+)$`)

// countSnapshots sets a figure to the number of snapshots that the victim has received since its
// start. The figure is missing if the victim does not answer.
func (o *operator) countSnapshots(figure string) {
	ctx, cancel := context.WithTimeout(o.ctx, callLimit)
	defer cancel()
	metrics, err := o.victim.fetch(ctx, "/metrics")
	if err != nil {
		return
	}
	o.f[figure] = 0
	for _, match := range receivedSnapshots.FindAllSubmatch(metrics, -1) {
		n, _ := strconv.Atoi(string(match[1])) // consists of digits
		o.f[figure] += float64(n)
	}
}

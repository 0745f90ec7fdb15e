package large

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/tests/cluster"
)

const (
	dataPrefix = "data/"
	// fillBytes is the size of the puts that are in flight during the fill.
	fillBytes = 6 * mb
	// retryLimit is the time for which a refused request of a step is repeated.
	retryLimit = time.Minute
)

func dataKey(i int) string { return fmt.Sprintf("%s%09d", dataPrefix, i) }

// fill writes all keys, and then some of them again. So the old revisions are spread over the file.
func (r *run) fill(ctx context.Context) error {
	random := make([]byte, *valueBytes)
	rand.Read(random)
	value := string(random)
	leader, _, _ := r.roles()
	for _, distance := range []int{1, *every} {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(min(fillBytes / *valueBytes, 512))
		for i := 0; i < r.keys && ctx.Err() == nil; i += distance {
			g.Go(func() error {
				return cluster.Poll(ctx, retryLimit, func() error { return r.put(ctx, r.clients[leader], dataKey(i), value) })
			})
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// compact compacts the history, and waits until each member has removed the old revisions.
func (r *run) compact(ctx context.Context, revision int64) error {
	for i, c := range r.clients {
		_, err := c.Compact(ctx, revision, clientv3.WithCompactPhysical())
		if err != nil && (i == 0 || !errors.Is(err, rpctypes.ErrCompacted)) { // a repeated call waits, too
			return err
		}
	}
	return nil
}

// defragment defragments a member. A small file may grow meanwhile, because of the load.
func (r *run) defragment(ctx context.Context, member int) error {
	c, m := r.clients[member], r.cluster.Members[member]
	before, err := c.Status(ctx, m.ClientURL)
	if err != nil {
		return err
	}
	if _, err := c.Defragment(ctx, m.ClientURL); err != nil {
		return err
	}
	after, err := c.Status(ctx, m.ClientURL)
	if err != nil {
		return err
	}
	r.printf("the data of %s had %d MB, and have %d MB", m.Name, before.DbSize/mb, after.DbSize/mb)
	return nil
}

// command runs a command of the program.
func (r *run) command(args ...string) error {
	if result := cluster.Run(r.b, stepLimit, args...); result.Code != 0 {
		return fmt.Errorf("coordd %s: exit code %d: %s", strings.Join(args, " "), result.Code, result.Stderr)
	}
	return nil
}

// backUp saves a snapshot of the leader, and verifies it.
func (r *run) backUp(context.Context) error {
	file := filepath.Join(r.dir, "backup.db")
	if err := r.command("snapshot", "save", file, "--endpoints", r.cluster.Leader(r.b).ClientURL); err != nil {
		return err
	}
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	r.printf("saved %d MB", info.Size()/mb)
	if info.Size() < int64(r.keys**valueBytes) {
		return errors.New("the backup is smaller than the values")
	}
	return r.command("snapshot", "verify", file)
}

// changeMembers runs a command that changes the members. The cluster refuses it for some seconds
// after a member has connected.
func (r *run) changeMembers(ctx context.Context, args ...string) error {
	return cluster.Poll(ctx, retryLimit, func() error {
		return r.command(append(args, "--endpoints", r.cluster.Leader(r.b).ClientURL)...)
	})
}

// addMember adds the spare member without data, and waits until it serves and has a vote.
func (r *run) addMember(ctx context.Context) error {
	m := r.spare
	if err := r.changeMembers(ctx, "member", "add", m.Name, "--peer-urls", m.PeerURL); err != nil {
		return err
	}
	initial := m.Name + "=" + m.PeerURL
	for _, other := range r.cluster.Members {
		initial += "," + other.Name + "=" + other.PeerURL
	}
	m.Use(cluster.Program(r.b), r.quota, "--initial-cluster", initial, "--initial-cluster-state", "existing")
	if err := m.Start(); err != nil {
		return err
	}
	if err := m.WaitReady(stepLimit); err != nil {
		return err
	}
	r.printf("%s is ready, and has received %d snapshots", m.Name, strings.Count(m.Log(), "received a snapshot"))
	return cluster.Poll(ctx, stepLimit, func() error {
		list, err := r.clients[0].MemberList(ctx)
		if err == nil && !slices.ContainsFunc(list.Members, func(x *etcdserverpb.Member) bool { return x.Name == m.Name && !x.IsLearner }) {
			return fmt.Errorf("%s has no vote", m.Name)
		}
		return err
	})
}

// removeMember moves the client of a member to the spare one, removes the member, and waits for its end.
func (r *run) removeMember(ctx context.Context, member int) error {
	old := r.cluster.Members[member]
	if err := r.spare.WaitReady(0); err != nil {
		return err
	}
	r.clients[member].SetEndpoints(r.spare.ClientURL)
	if err := r.changeMembers(ctx, "member", "remove", old.Name, "--if-exists"); err != nil {
		return err
	}
	r.cluster.Members[member] = r.spare
	_, err := old.Wait(retryLimit)
	return errors.Join(err, old.Crashed())
}

// deleteSlowly empties and deletes the files below a directory. All members share the disk, and
// freeing gigabytes at once would delay their flushes.
func deleteSlowly(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		const part = 64 * mb
		for size := info.Size() - part; size > 0; size -= part {
			if err := os.Truncate(path, size); err != nil {
				return err
			}
			time.Sleep(50 * time.Millisecond)
		}
		return os.Remove(path)
	})
}

// compare checks that all members have all keys, and the same hash. Unlike Cluster.SameHash, it
// asks them at the same time, and allows minutes for an answer.
func (r *run) compare(ctx context.Context) error {
	revision := r.header().Revision
	hashes := make([]string, len(r.clients))
	var g errgroup.Group
	for i, c := range r.clients {
		g.Go(func() error {
			m := r.cluster.Members[i]
			got, err := c.Get(ctx, dataPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
			if err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
			if got.Count != int64(r.keys) {
				return fmt.Errorf("%s has %d keys instead of %d", m.Name, got.Count, r.keys)
			}
			h, err := c.HashKV(ctx, m.ClientURL, revision)
			if err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
			hashes[i] = fmt.Sprintf("%08x (compacted at %d)", h.Hash, h.CompactRevision)
			r.printf("%s at revision %d: %s", m.Name, revision, hashes[i])
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if len(slices.Compact(hashes)) > 1 {
		return errors.New("the members have different hashes")
	}
	return nil
}

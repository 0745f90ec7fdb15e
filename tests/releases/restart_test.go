package releases

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/tests/cluster"
)

var (
	restartKeys   = flag.Int("restart.keys", 200_000, "number of keys in BenchmarkRestart")
	restartValue  = flag.Int("restart.value", 1000, "size of a value in BenchmarkRestart, in bytes")
	restartRounds = flag.Int("restart.rounds", 5, "number of restarts of each kind in BenchmarkRestart")
)

// slowStep is the limit of one step with much data.
const slowStep = 20 * time.Minute

// restartKinds are the ways to end a member. A cold restart follows a kill.
var restartKinds = []string{"stop", "kill", "cold"}

// BenchmarkRestart measures the time from the start of one member to its first linearizable read,
// for release 0.2 (d8383ab) and then for this program, on the same directory. It reports the medians, and
// their ratios. Before this program is measured, a tenth of the keys is written again. So its saved
// index is nearly as old as it can get.
func BenchmarkRestart(b *testing.B) {
	old := &release{commit: "d8383ab"}
	if err := old.build(); err != nil {
		b.Skipf("this benchmark needs git and a clone with commit %s: %v", old.commit, err)
	}
	r := &restarts{b: b, m: cluster.NewMember(b, "m", "--quota-backend-bytes=-1")}
	r.m.Use(filepath.Join(builds, old.commit, "coordd"))
	r.start()
	r.m.Stop()
	logged := min(*restartKeys/10, 128<<20 / *restartValue) // these fill the WAL
	r.generate(*restartKeys - logged)
	r.start()
	r.write(logged)
	before := r.measure(old.commit)

	r.m.Stop()
	r.m.Use(cluster.Program(b))
	r.start()
	cluster.Eventually(b, slowStep, func() error {
		if !strings.Contains(r.m.Log(), "saved the index") {
			return errors.New("the member has not saved its index; it does so from 64 MiB of data on")
		}
		return nil
	})
	r.write(*restartKeys / 10)
	after := r.measure("now")

	b.ReportMetric(0, "ns/op")
	for _, kind := range restartKinds {
		b.ReportMetric(before[kind].Seconds(), kind+"-"+old.commit+"-s")
		b.ReportMetric(after[kind].Seconds(), kind+"-s")
		b.ReportMetric(after[kind].Seconds()/before[kind].Seconds(), kind+"-ratio")
	}
}

// restarts is a member that BenchmarkRestart measures.
type restarts struct {
	b       *testing.B
	m       *cluster.Member
	c       *clientv3.Client
	written int // number of puts
}

func (r *restarts) check(err error) {
	r.b.Helper()
	if err != nil {
		r.b.Fatal(err)
	}
}

// start starts the member, and returns the time until it has counted its keys.
func (r *restarts) start() time.Duration {
	begin := time.Now()
	r.check(r.m.Start())
	r.check(r.m.WaitReady(slowStep))
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{r.m.ClientURL}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 5 * time.Millisecond, Multiplier: 1, MaxDelay: 5 * time.Millisecond}, MinConnectTimeout: limit,
		})},
	})
	r.check(err)
	r.b.Cleanup(func() { _ = c.Close() })
	r.c = c
	ctx, cancel := context.WithTimeout(r.b.Context(), slowStep)
	defer cancel()
	res, err := c.Get(ctx, "/", clientv3.WithPrefix(), clientv3.WithLimit(1))
	took := time.Since(begin)
	r.check(err)
	if want := min(r.written, *restartKeys); res.Count != int64(want) {
		r.b.Fatalf("the member has %d keys instead of %d", res.Count, want)
	}
	return took
}

// nextKey returns the key of the next put. The order of the keys differs from that of their revisions.
func (r *restarts) nextKey() string {
	name := fmt.Appendf(nil, "%d", r.written%*restartKeys)
	r.written++
	return fmt.Sprintf("/registry/things/%08x-%s", crc32.ChecksumIEEE(name), name)
}

// generate puts the next n keys directly into the data file of the stopped member.
func (r *restarts) generate(n int) {
	file, err := backend.Open(datadir.Dir{Root: r.m.Dir}.Data(), backend.Options{NoSync: true})
	r.check(err)
	store, err := mvcc.Open(file, mvcc.Options{})
	r.check(err)
	value := []byte(strings.Repeat("v", *restartValue))
	for range n {
		txn := store.Begin()
		txn.Put([]byte(r.nextKey()), value, 0)
		txn.End()
		r.check(file.CommitIfDue(file.Position()))
	}
	r.check(file.Commit(file.Position(), true))
	store.Close()
	r.check(file.Close())
}

// write puts the next n keys, many in each transaction.
func (r *restarts) write(n int) {
	value := strings.Repeat("v", *restartValue)
	each := min(max(1<<20/(len(value)+64), 1), 128)
	g, ctx := errgroup.WithContext(r.b.Context())
	g.SetLimit(4)
	for end := r.written + n; r.written < end && ctx.Err() == nil; {
		var puts []clientv3.Op
		for len(puts) < each && r.written < end {
			puts = append(puts, clientv3.OpPut(r.nextKey(), value))
		}
		g.Go(func() error {
			_, err := r.c.Txn(ctx).Then(puts...).Commit()
			return err
		})
	}
	r.check(g.Wait())
}

// measure returns the median of each kind of restart. The member ends right after a few writes.
func (r *restarts) measure(name string) map[string]time.Duration {
	medians := map[string]time.Duration{}
	for _, kind := range restartKinds {
		var took, busy []time.Duration
		for range *restartRounds {
			r.write(128)
			if kind == "stop" {
				r.m.Stop()
			} else {
				r.m.Kill()
			}
			r.check(r.c.Close())
			if kind == "cold" {
				r.check(evict(r.m.Dir))
			}
			took = append(took, r.start().Round(time.Millisecond))
			busy = append(busy, r.processorTime())
		}
		r.b.Logf("%s, %s: %v, with processor times %v", name, kind, took, busy)
		slices.Sort(took)
		medians[kind] = took[len(took)/2]
	}
	return medians
}

// processorTime returns the processor time that the member has used since its start.
func (r *restarts) processorTime() time.Duration {
	var t unix.Timespec
	r.check(unix.ClockGettime(int32(^r.m.Pid()<<3|2), &t)) // the clock of clock_getcpuclockid(3)
	return time.Duration(t.Nano()).Round(time.Millisecond)
}

// evict removes the files in a directory from the page cache.
func evict(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := f.Sync(); err != nil { // changed pages would stay
			return err
		}
		return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	})
}

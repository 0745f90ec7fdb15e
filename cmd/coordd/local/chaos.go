package local

// This file and the files chaos_*.go cause faults in a local cluster under a load, and check what its client sees
// meanwhile. They do the work of coordd cluster chaos.
//
// A round causes one fault, undoes it, waits until all members serve and the load has made progress, and then checks
// the writes on each member. So a later wipe cannot hide what a member has lost. The seed determines the kind, the
// victim and the duration of each fault. The timing within the cluster differs from run to run.
//
// # The checks
//
// One writer puts to a fixed ring of keys, so a run needs bounded memory however long it is. The version of a key
// counts its writes, so an overwritten write still leaves evidence.
//
//   - Writes: the version of each key is at least the number of acknowledged writes, and at most that of attempts.
//   - Watch: the events of each key have the versions 1, 2, 3 and so on, and all events have rising revisions.
//   - Lock: each holder writes its fencing token twice, on the condition that it still holds the lock. No such write
//     may replace a higher token.
//
// A violation needs such proof. Whatever only prevents a check, such as a compaction that ends the watch, is an error.
//
// # Goroutines and locks
//
// The writer, the watcher and each contender for the lock have a goroutine. They record what they see in a ledger,
// which has one mutex.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"time"
)

// ErrViolation is the result of a run in which a check has failed. The report has the details.
var ErrViolation = errors.New("a check has failed")

// fault returns fault number n of a seed. Each kind occurs once before any is repeated. Half of them hit the leader.
func fault(seed uint64, n, size int) Request {
	kinds := [][2]string{{"kill", "start"}, {"stop", "start"}, {"wipe", "start"}, {"pause", "resume"}}
	if runtime.GOOS == "windows" {
		kinds = kinds[:3]
	}
	kind := kinds[rand.New(rand.NewPCG(seed, ^uint64(n/len(kinds)))).Perm(len(kinds))[n%len(kinds)]]
	random := rand.New(rand.NewPCG(seed, uint64(n)))
	victim := []string{"leader", fmt.Sprint("m", 1+random.IntN(size))}[random.IntN(2)]
	lasts := time.Duration(500+random.IntN(2000)) * time.Millisecond
	return Request{
		Action: kind[0],
		Member: victim,
		Undo:   kind[1],
		Lasts:  lasts,
	}
}

// sender sends a request to the supervisor of a cluster, and waits for the reply.
type sender func(context.Context, Request) (Reply, error)

// cause causes a fault and undoes it, even if ctx ends. If that fails, it revives all members.
func (send sender) cause(ctx context.Context, f Request) (Reply, error) {
	ctx = context.WithoutCancel(ctx)
	r, err := send(ctx, f)
	if err == nil {
		return r, nil
	}
	// A fault that fails halfway can leave its member down. Without a quorum, that member would never serve.
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return r, errors.Join(fmt.Errorf("%s %s: %w", f.Action, f.Member, err), send.revive(ctx))
}

// revive resumes and starts all members, and waits until they serve.
func (send sender) revive(ctx context.Context) error {
	for _, action := range []string{"resume", "start"} {
		if _, err := send(ctx, Request{Action: action}); err != nil {
			return fmt.Errorf("cannot %s the members: %w", action, err)
		}
	}
	return nil
}

// RunChaos causes faults until the duration has passed, ctx has ended or a check has failed, and writes a report. It
// first starts and resumes all members. It completes the round in progress, so all members run afterwards.
func RunChaos(ctx context.Context, c Cluster, duration time.Duration, seed uint64, out io.Writer) (err error) {
	if c.Size < 3 {
		return fmt.Errorf("a cluster of %d tolerates no fault: start one with --size 3 in another --data-dir", c.Size)
	}
	send := sender(func(ctx context.Context, q Request) (Reply, error) { return Do(ctx, c.Dir, q) })
	if err := send.revive(ctx); err != nil {
		return err
	}
	w, err := startLoad(c, fmt.Sprintf("/coordd-chaos/%08x/", rand.Uint32()))
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, w.close()) }()
	say := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format, args...) } // The exit code remains.
	say("Causing faults for %v with seed %d. The test keys are below %s.\n", duration, seed, w.prefix)
	err = w.check()
	begin := time.Now()
	for n := 0; err == nil && ctx.Err() == nil && (n == 0 || time.Since(begin) < duration); n++ {
		f, at := fault(seed, n, c.Size), time.Since(begin).Seconds()
		w.pause.Store(0)
		r, failed := send.cause(ctx, f)
		if failed != nil {
			return failed
		}
		err = w.check()
		say("%6.1f s  %-22s writes paused for %d ms\n", at, f.Action+" "+r.Member, w.pause.Load())
	}
	if ran := time.Since(begin); ctx.Err() != nil && ran < duration {
		say("Interrupted after %.1f s of %v. The checks cover only that time.\n", ran.Seconds(), duration)
	}
	if w.stop(); err == nil {
		err = w.verify()
	}
	if err = cmp.Or(w.violation(), err); err == nil || errors.Is(err, ErrViolation) {
		say("%s", w.report())
	}
	return err
}

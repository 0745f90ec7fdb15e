package hosts

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/coordd/coordd/client/concurrency"
)

// leaseTTL is the TTL of the clients' leases. It is the default of the CLI and of the Go client.
const leaseTTL = 10 * time.Second

// way is a method to take an exclusive lock.
type way struct {
	name     string
	withLock lockFunc
}

// lockFunc waits for a lock, calls use once, and tries to release the lock. It returns an error if it has
// not called use. The end of ctx may release the lock.
type lockFunc func(ctx context.Context, r *Route, name string, use func(held)) error

// held is an acquired lock.
type held struct {
	key   string
	token int64
	// valid reports whether the holder may still rely on the lock, by the rules of the manual.
	valid func() bool
	// notice is the time for which valid may lag behind a loss. Only Hold has one.
	notice time.Duration
}

var ways = []way{
	{"Lock with a lease", withLease(callLock)},
	{"Lock without a lease", withoutLease(callLock)},
	{"Campaign with a lease", withLease(callCampaign)},
	{"Campaign without a lease", withoutLease(callCampaign)},
	{"Hold with a lease", withLease(callHold)},
	{"Hold without a lease", withoutLease(callHold)},
	{"HTTP with a lease", withLease(callHTTP)},
	{"HTTP without a lease", withoutLease(callHTTP)},
	{"etcd's Mutex", withLease(callEtcdMutex)},
	{"Go's Mutex", withSession(lockMutex)},
	{"Go's Election", withSession(winElection)},
	{"coordd lock", withCLI},
}

// withSession returns a way of package concurrency.
func withSession(acquire func(context.Context, *concurrency.Session, string, func(held)) error) lockFunc {
	return func(ctx context.Context, r *Route, name string, use func(held)) error {
		session, err := concurrency.NewSession(ctx, r.Native)
		if err != nil {
			return err
		}
		defer session.Close()
		return acquire(ctx, session, name, use)
	}
}

func lockMutex(ctx context.Context, s *concurrency.Session, name string, use func(held)) error {
	m := concurrency.NewMutex(s, name)
	if err := m.Lock(ctx); err != nil {
		return err
	}
	holding, done := m.WhileHeld(ctx)
	defer done()
	use(held{key: m.Key(), token: m.FencingToken(), valid: alive(holding)})
	return nil
}

func winElection(ctx context.Context, s *concurrency.Session, name string, use func(held)) error {
	e := concurrency.NewElection(s, name)
	if err := e.Campaign(ctx, "candidate"); err != nil {
		return err
	}
	leading, done := e.WhileLeader(ctx)
	defer done()
	use(held{key: e.Key(), token: e.FencingToken(), valid: alive(leading)})
	return nil
}

func alive(ctx context.Context) func() bool {
	return func() bool { return ctx.Err() == nil }
}

// withCLI runs a job under coordd lock. The job echoes its input, and relies on the lock as long as it does.
func withCLI(ctx context.Context, r *Route, name string, use func(held)) error {
	cmd := r.Command(ctx, "lock", name, "sh", "-c", `echo "$COORDD_LOCK_KEY $COORDD_LOCK_TOKEN"; cat`)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewReader(output)
	h := held{valid: func() bool {
		_, _ = io.WriteString(input, "\n") // if this fails, so does the read
		_, err := lines.ReadByte()
		return err == nil
	}}
	if _, err = fmt.Fscanln(lines, &h.key, &h.token); err == nil {
		use(h)
	}
	_ = input.Close() // ends the job
	if exit := cmd.Wait(); err != nil {
		return fmt.Errorf("the job has not begun: %v: %s", exit, &stderr)
	}
	return nil
}

package recipe

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/internal/attempt"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// pollInterval is the mean time between two polls of one queue, while it has few idle workers.
	pollInterval = time.Second
	// longestPollInterval limits the mean time between two polls of one worker, since all others may be dead.
	longestPollInterval = 10 * time.Second
	// retryInterval is the mean time after which a worker tries again to write an idle key that was refused.
	retryInterval = time.Minute
	// mostWoken is the number of idle workers that a poll wakes when it finds a job.
	mostWoken = 8
	// backlogWoken is the number of idle workers that a worker wakes when it finds a backlog. Each of them does the
	// same, so their number grows exponentially.
	backlogWoken = 2
)

// errPoll ends the wait of an idle worker whose poll is due.
var errPoll = errors.New("recipe: a patrol is due")

// line is what a worker knows of the idle workers at one revision.
type line struct {
	length int64
	// front are the oldest idle keys.
	front []*kvpb.KeyValue
	// joined means that the worker has an idle key. ahead is then the closest older one, or nil.
	joined bool
	ahead  *kvpb.KeyValue
}

// readLine returns the operations whose responses parseLine needs.
func (w *worker) readLine() []client.Op {
	ops := []client.Op{client.OpGet(w.q.idle, byAge(client.SortAscend, mostWoken)...)}
	if w.joinedAt == 0 {
		return ops
	}
	upToOwn := append(byAge(client.SortDescend, 2), client.WithCreateRevBetween(0, w.joinedAt))
	return append(ops, client.OpGet(w.q.idle, upToOwn...))
}

// parseLine returns the line in the responses to readLine.
func (w *worker) parseLine(responses []*rpcpb.ResponseOp) line {
	front := responses[0].GetResponseRange()
	l := line{length: front.GetCount(), front: front.GetKvs()}
	if len(responses) > 1 {
		upToOwn := responses[1].GetResponseRange().GetKvs()
		l.joined = len(upToOwn) > 0 && string(upToOwn[0].Key) == w.idleKey
		if l.joined && len(upToOwn) > 1 {
			l.ahead = upToOwn[1]
		}
	}
	return l
}

// join writes the idle key of the worker, and returns the line and its revision. If a quota or a missing permission
// prevents the write, the worker stays outside of the line. After an error, the caller must end the session.
func (w *worker) join(ctx context.Context) (line, int64, error) {
	w.joinedAt = 0
	r, err := w.q.c.Txn(ctx).Then(
		client.OpGet(w.q.idle, byAge(client.SortDescend, 1)...),
		client.OpPut(w.idleKey, "", client.WithLease(w.s.Lease())),
	).Commit()
	if attempt.AtLimit(err) || errors.Is(err, errs.ErrPermissionDenied) {
		w.q.dissolveLine(ctx, err)
		return line{}, 0, nil
	}
	if err != nil {
		return line{}, 0, err
	}
	w.joinedAt = r.Header.Revision
	return line{
		length: r.Responses[0].GetResponseRange().GetCount() + 1,
		joined: true,
		ahead:  attempt.FirstKey(r.Responses[0]),
	}, w.joinedAt, nil
}

// dissolveLine deletes all idle keys if a quota has caused a refusal, and reports whether there were any. Their workers
// then stay outside of the line until they look for jobs again.
func (q *JobQueue) dissolveLine(ctx context.Context, refusal error) bool {
	if !errors.Is(refusal, errs.ErrPrefixQuota) {
		return false
	}
	r, _ := q.c.Delete(ctx, q.idle, client.WithPrefix()) // the caller reports the refusal
	return r.GetDeleted() > 0
}

// beforeIdleKeys calls write, and again while a quota refuses it and idle keys may be the reason.
func (q *JobQueue) beforeIdleKeys(ctx context.Context, write func() error) error {
	for n := 0; ; n++ {
		err := write()
		// Another client may have dissolved the line since the first refusal.
		again := q.dissolveLine(ctx, err) || n == 0 && errors.Is(err, errs.ErrPrefixQuota)
		if !again {
			return err
		}
	}
}

// leave returns the operations that remove the worker from the line, and wake up to n others.
func (w *worker) leave(l line, n int) []client.Op {
	var ops []client.Op
	if l.joined {
		ops = append(ops, client.OpDelete(w.idleKey))
	}
	for _, kv := range l.front {
		if n > 0 && string(kv.Key) != w.idleKey {
			ops = append(ops, client.OpDelete(string(kv.Key)))
			n--
		}
	}
	return ops
}

// rest waits until the worker should look for jobs again, and reports whether that is a poll. No job was free in v.
func (w *worker) rest(ctx context.Context, v view) (poll bool, err error) {
	l, lineRev := v.line, v.rev
	dissolved := w.joinedAt != 0 && l.length == 0
	if dissolved {
		w.joinedAt = 0
	} else if !l.joined {
		if l, lineRev, err = w.join(ctx); err != nil {
			return false, err
		}
	}
	interval := retryInterval
	if l.joined {
		interval = min(time.Duration(l.length)*pollInterval, longestPollInterval)
	}
	waits := []func(context.Context) error{func(ctx context.Context) error {
		if err := clock.Sleep(ctx, rand.N(2*interval)); err != nil {
			return err
		}
		return errPoll
	}}
	if l.ahead == nil {
		waits = append(waits, func(ctx context.Context) error { return w.waitFree(ctx, v.rev) })
	} else {
		waits = append(waits, deletion(w.q.c, string(l.ahead.Key), lineRev), deletion(w.q.c, w.idleKey, lineRev))
	}
	if err = waitAny(ctx, waits...); errors.Is(err, errPoll) {
		return true, nil
	}
	return false, err
}

// waitFree waits until a job is added or loses its claim after a revision, or until the idle key of the worker is
// deleted.
func (w *worker) waitFree(ctx context.Context, rev int64) error {
	q := w.q
	watcher := q.c.Watch(ctx, q.prefix, client.WithPrefix(), client.WithRev(rev+1))
	defer watcher.Close()
	for {
		r, err := watcher.Next(ctx)
		if errors.Is(err, errs.ErrCompacted) {
			return nil // the caller reads the jobs again
		}
		if err != nil {
			return err
		}
		removed := map[string]bool{} // finished jobs, which lose their claims, too
		for _, e := range r.Events {
			if id, isJob := strings.CutPrefix(string(e.Kv.Key), q.jobs); isJob && e.Type == kvpb.Event_DELETE {
				removed[id] = true
			}
		}
		for _, e := range r.Events {
			key := string(e.Kv.Key)
			id, isClaim := strings.CutPrefix(key, q.claims)
			if e.Type == kvpb.Event_DELETE && (isClaim && !removed[id] || key == w.idleKey) ||
				e.Type == kvpb.Event_PUT && strings.HasPrefix(key, q.jobs) {
				return nil
			}
		}
	}
}

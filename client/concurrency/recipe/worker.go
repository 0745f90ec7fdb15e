package recipe

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/internal/attempt"
	"github.com/coordd/coordd/protocol/jobkeys"
)

const (
	// jobPage is the number of jobs that a worker reads to find a free one, in addition to those that
	// other workers have claimed.
	jobPage = 50
	// claimPage is the number of claims that a worker reads. It only counts the older ones.
	claimPage = 32
	// manyClaims is the number of claims above which a worker does not read them all. Each paused job has a claim.
	manyClaims = 256
	// claimable is the number of free jobs that a worker tries to claim in one transaction. It keeps
	// the transaction below the limits of servers.
	claimable = 8
)

// worker claims jobs in a session.
type worker struct {
	q *JobQueue
	s *concurrency.Session

	idleKey  string
	joinedAt int64 // create revision of the idle key, or 0 if the key is known not to exist
}

func newWorker(q *JobQueue, s *concurrency.Session) *worker {
	return &worker{q: q, s: s, idleKey: q.idle + jobkeys.Worker(rand.Uint64())}
}

// view is what a worker has read of the queue.
type view struct {
	rev int64
	// free are the ids of some of the oldest free jobs, in order. It is empty only if no job is free.
	free    []string
	claimed int64 // number of all claims
	line    line
}

// take claims one of the oldest free jobs. If there is none, it waits.
func (w *worker) take(ctx context.Context) (*Job, error) {
	poll := false
	for n := 0; ; n++ {
		v, err := w.look(ctx, poll)
		if err != nil {
			return nil, err
		}
		if len(v.free) == 0 {
			if poll, err = w.rest(ctx, v); err != nil {
				return nil, err
			}
			n = 0
			continue
		}
		woken := min(backlogWoken, (len(v.free)-1)/backlogWoken)
		if poll && v.line.ahead != nil { // the workers at the front have missed the job, so they may be dead
			woken = mostWoken
		}
		job, err := w.claim(ctx, v.candidates(), w.leave(v.line, woken))
		if woken > 0 && (errors.Is(err, errs.ErrPermissionDenied) || errors.Is(err, errs.ErrTooManyOps)) {
			job, err = w.claim(ctx, v.candidates(), w.leave(v.line, 0)) // the others wake each other
		}
		if job != nil || err != nil {
			return job, err
		}
		poll = false
		if err := retries.Wait(ctx, n); err != nil { // other workers were faster
			return nil, err
		}
	}
}

// candidates returns the jobs to try. The first is the oldest. The others begin at a random position, because workers
// that look at the same time should not all try the same jobs.
func (v view) candidates() []string {
	rest := v.free[1:]
	spread := min(v.claimed+v.line.length, int64(len(rest)-(claimable-1)))
	rest = rest[rand.Int64N(max(spread, 0)+1):]
	return slices.Concat(v.free[:1], rest[:min(len(rest), claimable-1)])
}

// look reads the queue. Jobs are claimed roughly in order, so it reads only the last claims and the jobs from there on.
// It reads all claims if there are more older jobs than older claims, or searches them if they are many.
//
// If somebody deletes a claimed job, those numbers can be equal although an older job is free. That ends with the
// claim, and a poll does not rely on the numbers unless the claims are many.
func (w *worker) look(ctx context.Context, poll bool) (view, error) {
	q := w.q
	from, claimsRead := "", int64(claimPage) // from is the lowest id to read
	for {
		jobsOn := client.WithRange(string(client.PrefixEnd([]byte(q.jobs))))
		claimsOn := client.WithRange(string(client.PrefixEnd([]byte(q.claims))))
		r, err := q.c.Txn(ctx).Then(append([]client.Op{
			client.OpGet(q.jobs, client.WithPrefix(), client.WithCountOnly()),
			client.OpGet(q.claims, client.WithPrefix(), client.WithCountOnly()),
			client.OpGet(q.jobs+from, jobsOn, client.WithKeysOnly(), client.WithLimit(claimsRead+jobPage)),
			client.OpGet(q.claims+from, claimsOn, client.WithKeysOnly(), client.WithLimit(claimsRead),
				client.WithSort(client.SortByKey, client.SortDescend)),
		}, w.readLine()...)...).Commit()
		if err != nil {
			return view{}, err
		}
		allJobs, allClaims := r.Responses[0].GetResponseRange().Count, r.Responses[1].GetResponseRange().Count
		jobs, claims := r.Responses[2].GetResponseRange(), r.Responses[3].GetResponseRange()
		v := view{rev: r.Header.Revision, claimed: allClaims, line: w.parseLine(r.Responses[4:])}
		olderFree := (allJobs - jobs.Count) - (allClaims - claims.Count)
		many := allClaims > manyClaims
		switch {
		case claims.More && from == "" && claimsRead == claimPage && (!poll || many):
			from = string(claims.Kvs[len(claims.Kvs)-1].Key[len(q.claims):])
			claimsRead = 2 * claimPage
		case claims.More:
			claimsRead = claims.Count + claimPage
		case olderFree > 0 && many:
			if v.free, err = q.freeBefore(ctx, from); len(v.free) > 0 || err != nil {
				return v, err
			}
			from = "" // other workers were faster
			claimsRead = claimPage
		case olderFree != 0 && !many:
			from = ""
			claimsRead = allClaims + 2*claimPage
		default:
			v.free = q.unclaimed(jobs.Kvs, claims.Kvs)
			return v, nil
		}
	}
}

// freeBefore returns the ids of some of the oldest free jobs before an id. It halves the range of ids until few claims
// are left in it, and keeps the first half that has more jobs than claims.
func (q *JobQueue) freeBefore(ctx context.Context, end string) ([]string, error) {
	count := func(prefix, from, to string) client.Op {
		return client.OpGet(prefix+from, client.WithRange(prefix+to), client.WithCountOnly())
	}
	oldest, err := q.c.Get(ctx, q.jobs, client.WithPrefix(), client.WithKeysOnly(), client.WithLimit(1))
	if err != nil || len(oldest.Kvs) == 0 {
		return nil, err
	}
	from := string(oldest.Kvs[0].Key[len(q.jobs):])
	for claims := int64(manyClaims + 1); claims > manyClaims && jobkeys.Revision(end)-jobkeys.Revision(from) > 1; {
		middle := jobkeys.ID((jobkeys.Revision(from)+jobkeys.Revision(end))/2, 0)
		r, err := q.c.Txn(ctx).Then(
			count(q.jobs, from, middle),
			count(q.claims, from, middle),
			count(q.claims, middle, end),
		).Commit()
		if err != nil {
			return nil, err
		}
		if claims = r.Responses[1].GetResponseRange().Count; r.Responses[0].GetResponseRange().Count > claims {
			end = middle
		} else {
			from = middle
			claims = r.Responses[2].GetResponseRange().Count
		}
	}
	claims, err := q.c.Get(ctx, q.claims+from, client.WithRange(q.claims+end), client.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	jobs, err := q.c.Get(ctx, q.jobs+from, client.WithRange(q.jobs+end), client.WithKeysOnly(), client.WithLimit(claims.Count+jobPage))
	if err != nil {
		return nil, err
	}
	return q.unclaimed(jobs.Kvs, claims.Kvs), nil
}

// unclaimed returns the ids of the jobs that have none of the claims.
func (q *JobQueue) unclaimed(jobs, claims []*kvpb.KeyValue) (ids []string) {
	claimed := make(map[string]bool, len(claims))
	for _, kv := range claims {
		claimed[string(kv.Key[len(q.claims):])] = true
	}
	for _, kv := range jobs {
		if id := string(kv.Key[len(q.jobs):]); !claimed[id] {
			ids = append(ids, id)
		}
	}
	return ids
}

// claim claims the first of some jobs that is still free. It returns nil if there is none. In either case, it
// runs the operations that leave the line. After an error, the session may have a claim, so the caller must end the
// session.
func (w *worker) claim(ctx context.Context, ids []string, leave []client.Op) (*Job, error) {
	q := w.q
	var txn client.Op // tries a job, and then the later ones
	for i := len(ids) - 1; i >= 0; i-- {
		var later []client.Op
		if i < len(ids)-1 {
			later = []client.Op{txn}
		}
		free := []client.Cmp{client.KeyExists(q.jobs + ids[i]), client.KeyMissing(q.claims + ids[i])}
		txn = client.OpTxn(free, []client.Op{
			client.OpPut(q.claims+ids[i], "", client.WithLease(w.s.Lease())),
			client.OpPut(q.runs+ids[i], "", client.WithPrevKV()),
			client.OpGet(q.jobs + ids[i]),
		}, later)
	}
	var r *rpcpb.TxnResponse
	err := q.beforeIdleKeys(ctx, func() (err error) {
		r, err = q.c.Txn(ctx).Then(append(leave, txn)...).Commit()
		return err
	})
	if err != nil {
		return nil, err
	}
	w.joinedAt = 0
	result := r.Responses[len(leave)].GetResponseTxn()
	for _, id := range ids {
		if result.GetSucceeded() {
			kv := attempt.FirstKey(result.Responses[2])
			return &Job{
				ID:       id,
				Value:    string(kv.Value),
				Failures: kv.Version - 1,
				Runs:     result.Responses[1].GetResponsePut().GetPrevKv().GetVersion() + 1,
				q:        q,
				token:    r.Header.Revision,
			}, nil
		}
		if len(result.GetResponses()) > 0 {
			result = result.Responses[0].GetResponseTxn()
		}
	}
	return nil, nil
}

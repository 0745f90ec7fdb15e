package locklist

// This file finds periodic jobs and groups of instances, and decides which of them have a problem. The commands locks
// and doctor, the console and the metrics use it. For the command locks and the console, it also finds job queues.
//
// No index has jobs or groups, so a search reads the names of all keys in a range. It makes ordinary calls of a client.
// So it has the permissions of its user, and works with etcd and through proxies.
//
// A search leaves out a group with more than [MaxServiceBytes] of keys and values. To judge a shard without an owner,
// it needs the last 30 s of the history, with times. After a slow search, the metrics keep its result for up to four
// minutes. Each check of doctor names ten jobs or groups, and counts the rest. go test -bench ServiceSearch measures a
// search.
//
// Each job and group is read at a revision of its own. A search that leaves anything out sets [ServiceSearch.Cut].
// Nothing is kept between searches. Package fanout reads several jobs and groups at a time, but only the goroutine of
// the caller changes a [ServiceSearch].

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/pkg/fanout"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/protocol/groupkeys"
	"github.com/coordd/coordd/protocol/jobkeys"
	"github.com/coordd/coordd/protocol/period"
)

const (
	// MaxServiceBytes limits the memory of the results, and that of the pairs of one group.
	MaxServiceBytes = 16 << 20
	itemBytes       = 200 // of a job, a group, an instance or a pair, without its texts
	pageKeys        = 5000
)

// errLimit ends a search that has reached one of its limits.
var errLimit = errors.New("the search has reached its limit")

// ServiceSearch finds the jobs, groups and queues in ranges of keys.
type ServiceSearch struct {
	Client *client.Client
	Now    time.Time // preferably by the clock of the leader
	// Timeout limits each call.
	Timeout time.Duration
	Until   time.Time // end of the search; zero for no limit, neither of time nor of memory
	Limit   int       // maximum number of jobs, of groups, and of queues; 0 for no limit
	// FindQueues adds job queues to the search. Each lists at most QueueEntries entries of each role, or all for 0.
	FindQueues   bool
	QueueEntries int64

	Jobs   []Job
	Groups []Group
	Queues []Queue
	Cut    string // why the result is incomplete, or ""
	// Unread is the error of the first job that could not be read.
	Unread error

	bytes int
}

// Prefix is [ServiceSearch.Range] for the keys with a prefix.
func (s *ServiceSearch) Prefix(ctx context.Context, prefix string) error {
	return s.Range(ctx, cmp.Or(prefix, "\x00"), prefixEnd(prefix))
}

func prefixEnd(prefix string) string { return string(kvpb.PrefixEnd([]byte(prefix))) }

// Range adds the jobs, and the whole groups and queues in a range. The results so far remain valid after an error. To
// reach a limit is no error.
func (s *ServiceSearch) Range(ctx context.Context, from, end string) error {
	seen := map[string]bool{}
	seenQueues := map[string]bool{}
	err := s.each(ctx, from, end, func(page *rpcpb.RangeResponse) error {
		var found []candidate
		for _, kv := range page.Kvs {
			if name, ok := bytes.CutSuffix(kv.Key, []byte(period.RecordSuffix)); ok {
				found = append(found, candidate{name: string(name)})
			} else if name, ok := wholeGroup(kv, from, end); ok && !seen[name] && s.hasRoom(len(s.Groups)) {
				seen[name] = true
				found = append(found, candidate{name: name, group: true})
			} else if name, ok := s.wholeQueue(kv, from, end); ok && !seenQueues[name] && s.hasRoom(len(s.Queues)) {
				seenQueues[name] = true
				found = append(found, candidate{name: name, queue: true})
			}
		}
		return s.addAll(ctx, found, page.Header.GetRevision())
	}, client.WithKeysOnly())
	if err != nil {
		s.Cut = err.Error()
	}
	if errors.Is(err, errLimit) {
		return nil
	}
	return err
}

// wholeGroup returns the name of the group that a key belongs to, if all keys of that group are in a range.
func wholeGroup(kv *kvpb.KeyValue, from, end string) (name string, ok bool) {
	if kv.Lease == 0 || !bytes.Contains(kv.Key, []byte(groupkeys.Suffix)) {
		return "", false
	}
	name, ok = groupkeys.Name(string(kv.Key), kv.Lease)
	return name, ok && covers(from, end, string(groupkeys.Of(name)))
}

// wholeQueue is like wholeGroup, for a job queue.
func (s *ServiceSearch) wholeQueue(kv *kvpb.KeyValue, from, end string) (name string, ok bool) {
	if !s.FindQueues {
		return "", false
	}
	name, ok = jobkeys.Name(kv.Key)
	return name, ok && covers(from, end, name+"/")
}

// covers reports whether a range has all keys with a prefix.
func covers(from, end, prefix string) bool {
	return prefix >= from && (end == "\x00" || end >= prefixEnd(prefix))
}

// candidate is a name that may be that of a job, a group or a queue.
type candidate struct {
	name  string
	group bool
	queue bool
}

// examined is what the reads for a candidate have found. A group or a queue may have an error, too.
type examined struct {
	job   *Job
	group *Group
	queue *Queue
	err   error
	// read is the size of the pairs.
	read int
}

// SizeVT returns the size of the pairs, for package fanout.
func (e examined) SizeVT() int { return e.read }

// addAll examines the candidates of a page that was read at a revision, and adds the results in their order.
func (s *ServiceSearch) addAll(ctx context.Context, found []candidate, revision int64) error {
	// The candidates for a full list are not read. Only the caller's goroutine may look at the lists.
	var jobsFull, groupsFull, queuesFull atomic.Bool
	noteFull := func() {
		jobsFull.Store(s.full(len(s.Jobs)))
		groupsFull.Store(s.full(len(s.Groups)))
		queuesFull.Store(s.full(len(s.Queues)))
	}
	noteFull()
	return fanout.Each(ctx, found, func(ctx context.Context, c candidate) (e examined, _ error) {
		switch {
		case c.group && !groupsFull.Load():
			e = s.examineGroup(ctx, c.name, revision)
		case c.queue && !queuesFull.Load():
			e.queue, e.err = s.readQueue(ctx, c.name, revision)
		case !c.group && !c.queue && !jobsFull.Load():
			e.job, e.err = s.readJob(ctx, c.name)
		}
		return e, nil
	}, func(c candidate, e examined) error {
		defer noteFull()
		return s.add(c, e)
	})
}

// add adds what was found for a candidate, unless its list is full.
func (s *ServiceSearch) add(c candidate, e examined) error {
	listed := len(s.Jobs)
	if c.group {
		listed = len(s.Groups)
	} else if c.queue {
		listed = len(s.Queues)
	}
	if !s.hasRoom(listed) {
		return nil
	}
	if !s.Until.IsZero() && s.bytes > MaxServiceBytes {
		return fmt.Errorf("%w of memory at the key %.200s", errLimit, keytext.Key([]byte(c.key())))
	}
	if c.group || c.queue {
		s.bytes += itemBytes + len(c.name) // also for one that is left out, because Range remembers its name
	} else if !errors.Is(e.err, errLimit) {
		s.Unread = cmp.Or(s.Unread, e.err)
	}
	if e.job != nil {
		s.Jobs = append(s.Jobs, *e.job)
		s.bytes += e.job.size()
	}
	if e.group != nil {
		s.Groups = append(s.Groups, *e.group)
		s.bytes += e.group.size()
	}
	if e.queue != nil {
		s.Queues = append(s.Queues, *e.queue)
		s.bytes += e.queue.size()
	}
	return s.passOver([]byte(c.name), e.err)
}

// key returns the first key that is read for a candidate.
func (c candidate) key() string {
	if c.group {
		return string(groupkeys.Of(c.name))
	}
	if c.queue {
		return c.name + jobkeys.Jobs
	}
	return c.name + period.RecordSuffix
}

// full reports whether a list with n items has reached the limit.
func (s *ServiceSearch) full(n int) bool { return s.Limit > 0 && n == s.Limit }

// hasRoom reports whether a list with n items may get another one. If not, the result is incomplete.
func (s *ServiceSearch) hasRoom(n int) bool {
	if s.full(n) {
		s.Cut = fmt.Sprintf("there are more than %d", n)
		return false
	}
	return true
}

// passOver returns err, unless it concerns only the job, group or queue with a name. That must not hide the others.
func (s *ServiceSearch) passOver(name []byte, err error) error {
	switch CodeOf(err) {
	case codes.ResourceExhausted, codes.OutOfRange, codes.FailedPrecondition, codes.DataLoss:
		s.Cut = fmt.Sprintf("cannot examine %.200s: %v", keytext.Key(name), err)
		return nil
	}
	return err
}

// get makes one call, unless the time of the search is over.
func (s *ServiceSearch) get(ctx context.Context, key string, opts ...client.GetOption) (*rpcpb.RangeResponse, error) {
	if !s.Until.IsZero() && time.Now().After(s.Until) {
		return nil, fmt.Errorf("%w of time at the key %.200s", errLimit, keytext.Key([]byte(key)))
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	return s.Client.Get(ctx, key, opts...)
}

// each calls f for the pages of a range.
func (s *ServiceSearch) each(
	ctx context.Context,
	from, end string,
	f func(*rpcpb.RangeResponse) error,
	opts ...client.GetOption,
) error {
	for size := int64(pageKeys); ; {
		page, err := s.get(ctx, from, append(opts, client.WithRange(end), client.WithLimit(size))...)
		if CodeOf(err) == codes.ResourceExhausted && size > 1 { // the pairs are large, or responses are limited
			size /= 2
			continue
		}
		if err != nil {
			return err
		}
		if err := f(page); err != nil {
			return err
		}
		if !page.More || len(page.Kvs) == 0 {
			return nil
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

// Report returns the result of the search for doctor.
func (s *ServiceSearch) Report() *doctor.Services {
	r := &doctor.Services{Cut: s.Cut}
	for _, j := range s.Jobs {
		r.Add(j.Name, j.Problem, j.Idle)
	}
	for _, g := range s.Groups {
		r.Add(g.Name, g.Problem, false)
	}
	return r
}

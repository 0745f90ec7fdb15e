package proxy_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/watch"
)

// This file is a plain model of the promises of a watch stream. It knows nothing of members or proxies.

// change is an event without its value.
type change struct {
	rev     int64
	key     string
	deleted bool
}

// claim is a response from which a client may resume. It says that the client has exactly the events up to rev.
type claim struct {
	what string
	rev  int64
	got  int // number of events that the client had
}

// modelWatcher is what a client knows of one watch. It outlives streams.
type modelWatcher struct {
	req     *rpcpb.WatchCreateRequest // the first request
	first   int64                     // first revision; 0 until the server has chosen it
	next    int64                     // revision from which the client resumes
	future  bool                      // the server had not reached next when it answered the last create request
	closing bool                      // the client has sent a cancel request
	dead    bool                      // a compaction has ended the watch
	got     []change
	partial []change // events of fragments
	claims  []claim
}

func (w *modelWatcher) String() string {
	return fmt.Sprintf("watcher {%v} from revision %d", w.req, w.first)
}

// wants reports whether the watcher must get c.
func (w *modelWatcher) wants(c change) bool {
	filter := rpcpb.WatchCreateRequest_NOPUT
	if c.deleted {
		filter = rpcpb.WatchCreateRequest_NODELETE
	}
	key, end := string(w.req.Key), string(w.req.RangeEnd)
	inside := c.key == key || key < c.key && c.key < end
	return inside && c.rev >= w.first && !slices.Contains(w.req.Filters, filter)
}

// resumeAfter moves the position as etcd's client does, which trusts the server and also moves it backwards.
func (w *modelWatcher) resumeAfter(what string, rev int64) error {
	if rev+1 < w.next {
		return fmt.Errorf("%v: %s at revision %d is behind, the client was at %d", w, what, rev, w.next-1)
	}
	w.next = rev + 1
	w.claims = append(w.claims, claim{what, rev, len(w.got)})
	return nil
}

// check compares what the watcher has got with all changes of the cluster, whose last revision is head.
func (w *modelWatcher) check(history []change, head int64) error {
	wanted := slices.DeleteFunc(slices.Clone(history), func(c change) bool { return !w.wants(c) })
	for i, c := range w.got {
		if i >= len(wanted) || c != wanted[i] {
			return fmt.Errorf("%v: event %d is %v, want %v", w, i, c, wanted[i:min(i+1, len(wanted))])
		}
	}
	for _, c := range w.claims {
		if c.rev > head {
			return fmt.Errorf("%v: %s at revision %d, which does not exist", w, c.what, c.rev)
		}
		if c.got < len(wanted) && wanted[c.got].rev <= c.rev {
			return fmt.Errorf("%v: %s at revision %d is ahead of the event %v", w, c.what, c.rev, wanted[c.got])
		}
	}
	return nil
}

// modelStream is what a client knows of one stream.
type modelStream struct {
	creating []*modelWatcher // in the order of their requests
	live     map[int64]*modelWatcher
	newest   int64 // highest revision of an event, or of a notification for the stream
	notices  int   // number of notifications for the stream
}

// receive handles a response, and returns an error if it breaks a promise. The cluster is compacted up to compacted
// at most.
func (s *modelStream) receive(r *rpcpb.WatchResponse, compacted int64) error {
	rev, w := r.GetHeader().GetRevision(), s.live[r.WatchId]
	switch {
	case r.Created:
		return s.created(r)
	case r.WatchId == watch.NoID:
		return s.notified(rev)
	case w == nil:
		return fmt.Errorf("a response for watcher %d, which does not exist", r.WatchId)
	case r.CompactRevision != 0:
		w.dead = true
		if r.CompactRevision <= w.next || r.CompactRevision > compacted {
			return fmt.Errorf("%v needs revision %d, and is ended by a compaction at %d", w, w.next, r.CompactRevision)
		}
	case r.Canceled:
		delete(s.live, r.WatchId)
		if !w.closing {
			return fmt.Errorf("%v is canceled: %s", w, r.CancelReason)
		}
	case w.dead:
		return fmt.Errorf("%v gets a response after its end", w)
	case len(r.Events) > 0:
		return s.delivered(w, r)
	case !w.req.ProgressNotify:
		return fmt.Errorf("%v gets a periodic notification", w)
	default:
		return w.resumeAfter("a periodic notification", rev)
	}
	return nil
}

func (s *modelStream) created(r *rpcpb.WatchResponse) error {
	if r.Canceled || len(s.creating) == 0 {
		return fmt.Errorf("unexpected answer %v", r)
	}
	w := s.creating[0]
	s.creating = s.creating[1:]
	if old := s.live[r.WatchId]; old != nil && !old.dead {
		return fmt.Errorf("%v gets the id of %v", w, old)
	}
	s.live[r.WatchId] = w
	w.future = w.next > r.Header.Revision+1
	if w.first != 0 {
		return nil
	}
	w.first = r.Header.Revision + 1
	return w.resumeAfter("the answer to its request", r.Header.Revision)
}

// notified handles a notification for the whole stream.
func (s *modelStream) notified(rev int64) error {
	if rev < s.newest {
		return fmt.Errorf("a requested notification at revision %d is behind, the stream was at %d", rev, s.newest)
	}
	s.newest = rev
	s.notices++
	for _, w := range s.live {
		if len(w.partial) > 0 {
			return fmt.Errorf("%v: a notification between fragments", w)
		}
		if w.dead {
			continue
		}
		if err := w.resumeAfter("a requested notification", rev); err != nil {
			return err
		}
	}
	return nil
}

// delivered handles events. Clients resume after the last one, and not after the header.
func (s *modelStream) delivered(w *modelWatcher, r *rpcpb.WatchResponse) error {
	for _, e := range r.Events {
		w.partial = append(w.partial, change{e.Kv.ModRevision, string(e.Kv.Key), e.Type == kvpb.Event_DELETE})
	}
	first, last := w.partial[0].rev, w.partial[len(w.partial)-1].rev
	s.newest = max(s.newest, last)
	switch {
	case first < w.next:
		return fmt.Errorf("%v gets an event of revision %d, but was at %d", w, first, w.next-1)
	case r.Header.Revision < last:
		return fmt.Errorf("%v gets an event of revision %d with the header %d", w, last, r.Header.Revision)
	case r.Fragment:
		return nil
	}
	w.got = append(w.got, w.partial...)
	w.partial = nil
	return w.resumeAfter("a response with events", last)
}

// modelStore is the keys of a cluster, with their changes.
type modelStore struct {
	keys      []string // sorted
	history   []change
	rev       int64
	compacted int64
}

func (m *modelStore) put(keys ...string) {
	m.rev++
	for _, key := range keys {
		if i, found := slices.BinarySearch(m.keys, key); !found {
			m.keys = slices.Insert(m.keys, i, key)
		}
		m.history = append(m.history, change{m.rev, key, false})
	}
}

func (m *modelStore) deletePrefix(prefix string) {
	rev := m.rev + 1
	m.keys = slices.DeleteFunc(m.keys, func(key string) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		m.rev = rev
		m.history = append(m.history, change{rev, key, true})
		return true
	})
}

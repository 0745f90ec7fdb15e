package proxy

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/base/wakeup"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/watch"
)

// Bounds of watch streams.
const (
	// maxAnswers is the number of answers to requests that may wait for the client. Then the proxy reads no further
	// requests of the stream.
	maxAnswers = 64
	// maxWatched is the memory for the watchers of one client, in bytes. It is enough for a million watchers with
	// ordinary keys, and the same as that of a member.
	maxWatched = 512 << 20
	// watcherBytes is the memory of a watcher besides its keys, and topicBytes that of the first one of each topic: a
	// feed, its goroutine and its watch of the cluster.
	watcherBytes, topicBytes = 400, 20 << 10
	// takeBytes is the size from which a response takes no further batch.
	takeBytes = 1 << 20
	// fragmentBytes is the size from which a response is split for clients that accept fragments.
	fragmentBytes = 2 << 20
)

// stream is the watch stream of a client. hub.mu guards its fields, except h, answers and wake.
type stream struct {
	h       *hub
	client  string                  // address without the port
	end     context.CancelCauseFunc // ends the stream with the error for the client
	answers chan answer
	wake    chan struct{} // wakes the sender

	watchers map[int64]*watcher
	ready    []*watcher // have something to read
	nextID   int64
	// asked means that the client waits for a progress notice for the whole stream.
	asked bool
	ended bool
}

// answer is a response to a request. If w is set, its events may be sent afterwards.
type answer struct {
	resp *rpcpb.WatchResponse
	w    *watcher
}

// watcher is an accepted create request. hub.mu guards the fields below next.
type watcher struct {
	stream                                 *stream
	id                                     int64
	topic                                  topic
	noPut, noDelete, fragment, wantsNotice bool
	expired                                bool // the client has asked for the mark of expired keys

	next     int64  // all events before this revision have been sent
	feed     *feed  // nil if it has none at the moment
	at       *batch // the last one of feed that was read
	queued   bool   // is in stream.ready
	waiting  bool   // is in group.waiting
	answered bool   // the client has got the answer to the request, so events may follow
	gone     bool   // canceled by the client, or ended
	over     *rpcpb.WatchResponse
	unproven bool // has not reached a progress notice since the client asked for one
}

// serveWatch serves the watch stream of a client. It sends, and another goroutine receives.
func (h *hub) serveWatch(ctx context.Context, g grpc.ServerStream) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	s := &stream{
		h:        h,
		end:      end,
		answers:  make(chan answer, maxAnswers),
		wake:     make(chan struct{}, 1),
		watchers: map[int64]*watcher{},
	}
	defer h.drop(s)
	h.mu.Lock()
	h.streams[s] = struct{}{}
	h.mu.Unlock()
	if p, ok := peer.FromContext(ctx); ok {
		s.client = transport.Origin(p.Addr)
	}
	who := callerOf(ctx)
	go s.receive(ctx, who, g) // ends with the stream
	for ctx.Err() == nil {
		select { // a watcher gets the answer to its create request first
		case a := <-s.answers:
			if err := s.sendAnswer(g, a); err != nil {
				return err
			}
			continue
		default:
		}
		if w := h.dequeue(s); w != nil {
			for _, r := range h.take(w) {
				if err := s.send(g, r); err != nil {
					return err
				}
			}
			continue
		}
		select {
		case a := <-s.answers:
			if err := s.sendAnswer(g, a); err != nil {
				return err
			}
		case <-s.wake:
		case <-ctx.Done():
		}
	}
	return endOfWatch(g.Context(), ctx)
}

// endOfWatch returns the error for the client of a stream whose context has ended. outer is the context of the call.
func endOfWatch(outer, ctx context.Context) error {
	err := context.Cause(ctx)
	if outer.Err() != nil || errors.Is(err, context.Canceled) || status.Code(err) == codes.Canceled {
		return grpcerr.ToStatus(errs.ErrWatchCanceled)
	}
	return grpcerr.ToStatus(err)
}

// send sends a response. The client must not read older values from the cache after it.
func (s *stream) send(g grpc.ServerStream, r *rpcpb.WatchResponse) error {
	raise(&connectionOf(g.Context()).seen, r.GetHeader().GetRevision())
	return g.SendMsg(r)
}

func (s *stream) sendAnswer(g grpc.ServerStream, a answer) error {
	if err := s.send(g, a.resp); err != nil || a.w == nil {
		return err
	}
	s.begin(a.w)
	return nil
}

// begin allows events for a watcher whose client has the answer to its request.
func (s *stream) begin(w *watcher) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	w.answered = true
	s.enqueue(w)
}

// receive handles the requests of the client in order, until it sends no more or the stream ends.
func (s *stream) receive(ctx context.Context, who caller, g grpc.ServerStream) {
	for {
		req := new(rpcpb.WatchRequest)
		if err := g.RecvMsg(req); err != nil {
			if !errors.Is(err, io.EOF) {
				s.end(err)
			}
			return
		}
		var a answer
		switch r := req.GetRequestUnion().(type) {
		case *rpcpb.WatchRequest_CreateRequest:
			var err error
			if a, err = s.create(ctx, who, r.CreateRequest); err != nil {
				s.end(err)
				return
			}
		case *rpcpb.WatchRequest_CancelRequest:
			a.resp = s.cancel(r.CancelRequest.GetWatchId())
		case *rpcpb.WatchRequest_ProgressRequest:
			s.h.askProgress(s)
		}
		if a.resp == nil {
			continue
		}
		select {
		case s.answers <- a:
		case <-ctx.Done():
			return
		}
	}
}

// create returns the answer to a create request, or an error that ends the stream.
func (s *stream) create(ctx context.Context, who caller, r *rpcpb.WatchCreateRequest) (answer, error) {
	if len(r.Key) == 0 {
		r.Key = []byte{0}
	}
	t := topic{who, string(r.Key), string(r.RangeEnd), r.PrevKv}
	header, err := s.h.current(ctx, t)
	if err != nil {
		if ctx.Err() != nil {
			return answer{}, context.Cause(ctx)
		}
		switch status.Code(err) {
		case codes.PermissionDenied, codes.Unauthenticated, codes.InvalidArgument, codes.FailedPrecondition:
			return s.refuse(header, err.Error()), nil // clients compare the reason with the text of the gRPC status
		case codes.DeadlineExceeded, codes.Canceled: // of the check; clients would not open another stream
			err = errs.ErrTimeout
		}
		return answer{}, err
	}
	rev := max(header.GetRevision(), s.h.seen.Load())
	header = &rpcpb.ResponseHeader{
		ClusterId: header.ClusterId,
		MemberId:  header.MemberId,
		RaftTerm:  header.RaftTerm,
		Revision:  rev,
	}
	switch {
	case t.end != "" && t.end != "\x00" && t.key >= t.end:
		return s.refuse(header, watch.ErrEmptyRange.Error()), nil
	case r.StartRevision < 0:
		return s.refuse(header, errs.ErrCompacted.Error()), nil
	}
	w := &watcher{
		stream:      s,
		topic:       t,
		fragment:    r.Fragment,
		expired:     r.Expired,
		wantsNotice: r.ProgressNotify,
		next:        r.StartRevision,
	}
	if w.next == 0 {
		w.next = rev + 1
	}
	w.noPut = slices.Contains(r.Filters, rpcpb.WatchCreateRequest_NOPUT)
	w.noDelete = slices.Contains(r.Filters, rpcpb.WatchCreateRequest_NODELETE)
	if reason, err := s.add(w, r.WatchId); err != nil {
		return answer{}, err
	} else if reason != nil {
		return s.refuse(header, reason.Error()), nil
	}
	if r.StartRevision == 0 {
		err := s.h.join(ctx, w)
		switch {
		case err == nil:
			header.Revision = w.next - 1
		case ctx.Err() != nil || errors.Is(err, errs.ErrTimeout):
			return answer{}, err
		case tokenEnded(err):
			return answer{}, errTokenEnded
		default:
			s.cancel(w.id)
			return s.refuse(header, err.Error()), nil
		}
	}
	return answer{&rpcpb.WatchResponse{Header: header, WatchId: w.id, Created: true}, w}, nil
}

// add adds a watcher with the id that the client wants, or a new one if id is 0. It returns the reason if it refuses the
// watcher, and an error if the stream has ended.
func (s *stream) add(w *watcher, id int64) (refused, err error) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	if s.ended {
		return nil, errs.ErrWatchCanceled
	}
	if w.id = id; w.id == 0 {
		for s.watchers[s.nextID] != nil {
			s.nextID++
		}
		w.id = s.nextID
		s.nextID++
	}
	if s.watchers[w.id] != nil {
		return watch.ErrDuplicateID, nil
	}
	if !s.h.charge(w) {
		return errs.ErrTooManyRequests, nil
	}
	s.watchers[w.id] = w
	s.h.metrics.watchers.Inc()
	return nil, nil
}

// refuse returns the answer to a create request that failed.
func (s *stream) refuse(header *rpcpb.ResponseHeader, reason string) answer {
	if header == nil {
		header = &rpcpb.ResponseHeader{Revision: s.h.seen.Load()}
	}
	return answer{resp: &rpcpb.WatchResponse{
		Header:       header,
		WatchId:      watch.NoID,
		Created:      true,
		Canceled:     true,
		CancelReason: reason,
	}}
}

// cancel ends a watcher for the client, and returns the answer. It returns nil if there is no watcher with the id.
func (s *stream) cancel(id int64) *rpcpb.WatchResponse {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	w := s.watchers[id]
	if w == nil {
		return nil
	}
	s.h.forget(w)
	return &rpcpb.WatchResponse{
		Header:   &rpcpb.ResponseHeader{Revision: s.h.seen.Load()},
		WatchId:  id,
		Canceled: true,
	}
}

// enqueue marks a watcher that has something to read. hub.mu is held.
func (s *stream) enqueue(w *watcher) {
	if w.queued || !w.answered || w.gone && w.over == nil {
		return
	}
	w.queued = true
	s.ready = append(s.ready, w)
	wakeup.Send(s.wake)
}

// dequeue returns the next watcher that has something to read, or nil if there is none.
func (h *hub) dequeue(s *stream) *watcher {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(s.ready) == 0 {
		s.ready = nil
		return nil
	}
	w := s.ready[0]
	s.ready[0] = nil
	s.ready = s.ready[1:]
	w.queued = false
	return w
}

// usage is the memory for the watchers of one client.
type usage struct {
	bytes  int64
	topics map[topic]int // number of watchers
}

// charge adds the memory for w to that of its client. It returns false if the client would have too much.
func (h *hub) charge(w *watcher) bool {
	u := h.watched[w.stream.client]
	if u == nil {
		u = &usage{topics: map[topic]int{}}
	}
	size := w.size()
	if u.topics[w.topic] == 0 {
		size += topicBytes
	}
	if u.bytes+size > h.maxWatched {
		return false
	}
	u.bytes += size
	u.topics[w.topic]++
	h.watched[w.stream.client] = u
	return true
}

// discharge ends the effect of charge.
func (h *hub) discharge(w *watcher) {
	u := h.watched[w.stream.client]
	u.bytes -= w.size()
	if u.topics[w.topic]--; u.topics[w.topic] == 0 {
		delete(u.topics, w.topic)
		u.bytes -= topicBytes
	}
	if u.bytes == 0 {
		delete(h.watched, w.stream.client)
	}
}

// size returns the memory that w needs besides that of its topic.
func (w *watcher) size() int64 { return watcherBytes + int64(len(w.topic.key)+len(w.topic.end)) }

// forget removes a watcher from its stream and its feed. h.mu is held.
func (h *hub) forget(w *watcher) {
	if w.gone {
		return
	}
	w.gone = true
	delete(w.stream.watchers, w.id)
	h.discharge(w)
	h.metrics.watchers.Dec()
	if w.waiting {
		if g := h.groups[w.topic]; g != nil {
			g.waiting = slices.DeleteFunc(g.waiting, func(other *watcher) bool { return other == w })
		}
	}
	h.leave(w)
	if s := w.stream; s.asked { // perhaps the progress notice has waited only for w
		for _, other := range s.watchers {
			if other.feed != nil {
				s.enqueue(other)
				break
			}
		}
	}
}

// end ends a watcher with a last response, to which it adds the id. h.mu is held.
func (h *hub) end(w *watcher, last *rpcpb.WatchResponse) {
	if w.gone {
		return
	}
	h.forget(w)
	last.Header = &rpcpb.ResponseHeader{}
	last.WatchId = w.id
	last.Canceled = true
	if last.CompactRevision == 0 {
		last.Header.Revision = h.seen.Load()
	}
	w.over = last
	w.stream.enqueue(w)
}

// drop removes all watchers of a stream that has ended.
func (h *hub) drop(s *stream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.ended = true
	s.asked = false
	delete(h.streams, s)
	for _, w := range s.watchers {
		h.forget(w)
	}
}

// take returns the next responses for a watcher.
func (h *hub) take(w *watcher) []*rpcpb.WatchResponse {
	h.mu.Lock()
	defer h.mu.Unlock()
	if last := w.over; last != nil {
		w.over = nil
		return []*rpcpb.WatchResponse{last}
	}
	if w.gone || w.waiting {
		return nil
	}
	if w.feed == nil {
		if h.attach(w); w.feed == nil {
			return nil
		}
	}
	f := w.feed
	events, notice := w.read()
	f.wake()
	var out []*rpcpb.WatchResponse
	header := &rpcpb.ResponseHeader{
		ClusterId: f.header.GetClusterId(),
		MemberId:  f.header.GetMemberId(),
		RaftTerm:  f.header.GetRaftTerm(),
		Revision:  w.next - 1,
	}
	switch {
	case len(events) > 0:
		out = respond(w, header, events)
	case notice && w.wantsNotice:
		out = []*rpcpb.WatchResponse{{Header: header, WatchId: w.id}}
	}
	if w.at.next != nil {
		w.stream.enqueue(w)
	} else if main := f.g.main; main != f && main.retains(w.next) { // the watcher has all old events
		h.leave(w)
		main.add(w)
		w.stream.enqueue(w)
	}
	return append(out, w.stream.progress(header)...)
}

// read reads batches of the feed. It returns the events that the watcher wants, and whether the last batch was a
// progress notice for which nobody has asked.
func (w *watcher) read() (events []*kvpb.Event, notice bool) {
	for begin := w.at.end; w.at.next != nil && w.at.end-begin < takeBytes; {
		w.at = w.at.next
		for _, e := range w.at.events {
			if e.Kv.ModRevision >= w.next && !(w.noPut && e.Type == kvpb.Event_PUT) && !(w.noDelete && e.Type == kvpb.Event_DELETE) {
				if e.Expired && !w.expired {
					e = &kvpb.Event{Type: e.Type, Kv: e.Kv, PrevKv: e.PrevKv}
				}
				events = append(events, e)
			}
		}
		proven := len(w.at.events) == 0 && w.at.to >= w.next-1
		notice = proven && !w.at.asked
		w.unproven = w.unproven && !proven
		w.next = max(w.next, w.at.to+1)
	}
	return events, notice
}

// respond returns the responses with events: one, or several if the client accepts fragments.
func respond(w *watcher, header *rpcpb.ResponseHeader, events []*kvpb.Event) (out []*rpcpb.WatchResponse) {
	size, begin := 0, 0
	if w.fragment {
		for i, e := range events {
			n := e.SizeVT() + 16
			if i > begin && size+n >= fragmentBytes {
				out = append(out, &rpcpb.WatchResponse{
					Header:   header,
					WatchId:  w.id,
					Events:   events[begin:i],
					Fragment: true,
				})
				size, begin = 0, i
			}
			size += n
		}
	}
	return append(out, &rpcpb.WatchResponse{Header: header, WatchId: w.id, Events: events[begin:]})
}

// askProgress prepares a progress notice for a whole stream. All its watchers must reach a progress notice of the
// cluster first.
func (h *hub) askProgress(s *stream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.asked = len(s.watchers) > 0
	for _, w := range s.watchers {
		w.unproven = true
		if w.feed != nil && !w.feed.asking {
			w.feed.ask()
		}
	}
}

// progress returns the progress notice for the stream, if the client waits for one and all watchers are ready. hub.mu
// is held.
func (s *stream) progress(header *rpcpb.ResponseHeader) []*rpcpb.WatchResponse {
	if !s.asked {
		return nil
	}
	rev := int64(0)
	for _, w := range s.watchers {
		if w.unproven {
			return nil
		}
		if rev == 0 || w.next-1 < rev {
			rev = w.next - 1
		}
	}
	s.asked = false
	return []*rpcpb.WatchResponse{{
		Header: &rpcpb.ResponseHeader{
			ClusterId: header.ClusterId,
			MemberId:  header.MemberId,
			RaftTerm:  header.RaftTerm,
			Revision:  rev,
		},
		WatchId: watch.NoID,
	}}
}

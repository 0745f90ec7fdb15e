package target

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Raw sends the messages of the API to one member, without retries. Responses and errors are
// exactly those of the server.
type Raw struct {
	pb.KVClient
	pb.WatchClient
	pb.LeaseClient
	pb.ClusterClient
	pb.MaintenanceClient
	t testing.TB
}

// Raw opens a connection to the member; a member that was restarted needs a new one.
func (m *Member) Raw(t testing.TB) *Raw {
	t.Helper()
	cc := m.Conn(grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30), grpc.MaxCallSendMsgSize(1<<30)))
	return NewRaw(t, cc)
}

// NewRaw is Raw on a connection the test made itself.
func NewRaw(t testing.TB, cc *grpc.ClientConn) *Raw {
	return &Raw{
		pb.NewKVClient(cc), pb.NewWatchClient(cc), pb.NewLeaseClient(cc),
		pb.NewClusterClient(cc), pb.NewMaintenanceClient(cc), t,
	}
}

// In returns the same connection for use by a subtest.
func (r *Raw) In(t testing.TB) *Raw {
	c := *r
	c.t = t
	return &c
}

// Ctx returns a context with the usual deadline of one call.
func (r *Raw) Ctx() context.Context { return Ctx(r.t, 10*time.Second) }

// Set puts a pair and returns the new revision.
func (r *Raw) Set(key, value string) int64 {
	r.t.Helper()
	return r.SetLease(key, value, 0)
}

// SetLease puts a pair attached to a lease and returns the new revision.
func (r *Raw) SetLease(key, value string, id int64) int64 {
	r.t.Helper()
	p, err := r.Put(r.Ctx(), &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: id})
	if err != nil {
		r.t.Fatalf("put %q: %v", key, err)
	}
	return p.Header.Revision
}

// Del deletes an interval and returns how many keys it held and the revision.
func (r *Raw) Del(key, end string) (int64, int64) {
	r.t.Helper()
	d, err := r.DeleteRange(r.Ctx(), &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)})
	if err != nil {
		r.t.Fatalf("delete %q: %v", key, err)
	}
	return d.Deleted, d.Header.Revision
}

// Get reads one key, nil when it is missing.
func (r *Raw) Get(key string) *mvccpb.KeyValue {
	r.t.Helper()
	g := r.List(&pb.RangeRequest{Key: []byte(key)})
	if len(g.Kvs) == 0 {
		return nil
	}
	return g.Kvs[0]
}

// WantValue fails the test unless the key holds the value.
func (r *Raw) WantValue(key, value string) {
	r.t.Helper()
	switch kv := r.Get(key); {
	case kv == nil:
		r.t.Errorf("%q is missing, want %q", key, value)
	case string(kv.Value) != value:
		r.t.Errorf("%q = %q, want %q", key, kv.Value, value)
	}
}

// WantMissing fails the test if the key exists.
func (r *Raw) WantMissing(key string) {
	r.t.Helper()
	if kv := r.Get(key); kv != nil {
		r.t.Errorf("%q = %q, want it missing", key, kv.Value)
	}
}

// List reads an interval.
func (r *Raw) List(req *pb.RangeRequest) *pb.RangeResponse {
	r.t.Helper()
	g, err := r.Range(r.Ctx(), req)
	if err != nil {
		r.t.Fatalf("range %v: %v", req, err)
	}
	return g
}

// ListErr reads an interval and returns the error.
func (r *Raw) ListErr(req *pb.RangeRequest) error {
	_, err := r.Range(r.Ctx(), req)
	return err
}

// Rev returns the current revision of the store.
func (r *Raw) Rev() int64 {
	r.t.Helper()
	return r.List(&pb.RangeRequest{Key: []byte("\x00"), CountOnly: true}).Header.Revision
}

// CompactTo compacts and waits until the old revisions are removed.
func (r *Raw) CompactTo(rev int64) {
	r.t.Helper()
	if err := r.CompactErr(rev, true); err != nil {
		r.t.Fatalf("compact %d: %v", rev, err)
	}
}

// CompactErr compacts and returns the error.
func (r *Raw) CompactErr(rev int64, physical bool) error {
	_, err := r.Compact(r.Ctx(), &pb.CompactionRequest{Revision: rev, Physical: physical})
	return err
}

// Do runs a transaction that must not fail.
func (r *Raw) Do(txn *pb.TxnRequest) *pb.TxnResponse {
	r.t.Helper()
	x, err := r.Txn(r.Ctx(), txn)
	if err != nil {
		r.t.Fatalf("txn: %v", err)
	}
	return x
}

// DoErr runs a transaction and returns the error.
func (r *Raw) DoErr(txn *pb.TxnRequest) error {
	_, err := r.Txn(r.Ctx(), txn)
	return err
}

// Grant makes a lease and returns its ID.
func (r *Raw) Grant(id, ttl int64) int64 {
	r.t.Helper()
	g, err := r.LeaseGrant(r.Ctx(), &pb.LeaseGrantRequest{ID: id, TTL: ttl})
	if err != nil {
		r.t.Fatalf("grant: %v", err)
	}
	return g.ID
}

// Revoke ends a lease.
func (r *Raw) Revoke(id int64) {
	r.t.Helper()
	if _, err := r.LeaseRevoke(r.Ctx(), &pb.LeaseRevokeRequest{ID: id}); err != nil {
		r.t.Fatalf("revoke %d: %v", id, err)
	}
}

// TTL asks for a lease and its keys.
func (r *Raw) TTL(id int64) *pb.LeaseTimeToLiveResponse {
	r.t.Helper()
	l, err := r.LeaseTimeToLive(r.Ctx(), &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
	if err != nil {
		r.t.Fatalf("time to live of %d: %v", id, err)
	}
	return l
}

// Renew renews a lease once over a stream of its own and returns the TTL in the answer.
func (r *Raw) Renew(id int64) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	s, err := r.LeaseKeepAlive(ctx)
	if err != nil {
		return 0, err
	}
	if err := s.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
		return 0, err
	}
	a, err := s.Recv()
	if err != nil {
		return 0, err
	}
	return a.TTL, nil
}

// WantErr fails the test unless err carries the code and the text of want.
func WantErr(t testing.TB, err, want error) {
	t.Helper()
	if err == nil {
		t.Errorf("no error, want %v", want)
		return
	}
	g, w := status.Convert(err), status.Convert(want)
	if g.Code() != w.Code() || g.Message() != w.Message() {
		t.Errorf("error is %v %q, want %v %q", g.Code(), g.Message(), w.Code(), w.Message())
	}
}

// Until waits until cond holds, at most d.
func Until(t testing.TB, d time.Duration, what string, cond func() bool) {
	t.Helper()
	for end := time.Now().Add(d); ; time.Sleep(20 * time.Millisecond) {
		if cond() {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", d, what)
		}
	}
}

// Reboot kills the member and starts it again.
func (m *Member) Reboot() {
	m.t.Helper()
	m.Kill()
	m.Start()
	m.WaitReady()
}

// RebootAll kills all members at the same time and starts them again.
func (c *Cluster) RebootAll() {
	c.t.Helper()
	for _, m := range c.Members {
		m.Signal(syscall.SIGSTOP)
	}
	for _, m := range c.Members {
		m.Kill()
	}
	for _, m := range c.Members {
		m.Start()
	}
	c.WaitReady()
}

// Move transfers leadership and waits until every running member follows.
func (c *Cluster) Move(t testing.TB, to *Member) {
	t.Helper()
	st, err := to.Raw(t).Status(Ctx(t, 5*time.Second), &pb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	id := st.Header.MemberId
	Until(t, 10*time.Second, "leadership moves", func() bool {
		l := c.Leader()
		if l == to {
			return true
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		l.Raw(t).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: id})
		return false
	})
	for _, m := range c.Members {
		if !m.started() {
			continue
		}
		r := m.Raw(t)
		Until(t, 10*time.Second, m.Name+" follows the new leader", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			st, err := r.Status(ctx, &pb.StatusRequest{})
			return err == nil && st.Leader == id
		})
	}
}

// WantSameData fails the test unless all running members come to hold the same
// revision with the same content.
func (c *Cluster) WantSameData(t testing.TB) {
	t.Helper()
	var said string
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		seen := map[string]bool{}
		said = ""
		for _, m := range c.Members {
			if !m.started() {
				continue
			}
			h, err := m.Raw(t).HashKV(Ctx(t, 5*time.Second), &pb.HashKVRequest{})
			if err != nil {
				said += fmt.Sprintf("%s: %v\n", m.Name, err)
				seen[err.Error()] = true
				continue
			}
			k := fmt.Sprintf("revision %d hash %d compacted %d", h.Header.Revision, h.Hash, h.CompactRevision)
			seen[k] = true
			said += m.Name + ": " + k + "\n"
		}
		if len(seen) == 1 {
			return
		}
	}
	t.Errorf("members differ:\n%s", said)
}

// Stream is one watch stream with its answers.
type Stream struct {
	pb.Watch_WatchClient
	Cancel context.CancelFunc
	t      testing.TB
	got    chan *pb.WatchResponse
	mu     sync.Mutex
	err    error
}

// Stream opens a watch stream; md are metadata keys and values.
func (r *Raw) Stream(md ...string) *Stream {
	r.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	if len(md) > 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, md...)
	}
	w, err := r.Watch(ctx)
	if err != nil {
		cancel()
		r.t.Fatalf("watch stream: %v", err)
	}
	s := &Stream{Watch_WatchClient: w, Cancel: cancel, t: r.t, got: make(chan *pb.WatchResponse, 10000)}
	r.t.Cleanup(cancel)
	go func() {
		defer close(s.got)
		for {
			m, err := w.Recv()
			if err != nil {
				s.mu.Lock()
				s.err = err
				s.mu.Unlock()
				return
			}
			select {
			case s.got <- m:
			case <-ctx.Done():
				return
			}
		}
	}()
	return s
}

// SendCreate asks for a watcher and does not wait for the answer.
func (s *Stream) SendCreate(req *pb.WatchCreateRequest) {
	s.t.Helper()
	if err := s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: req}}); err != nil {
		s.t.Fatalf("create watch: %v", err)
	}
}

// Create makes a watcher on a stream where no events are due and returns the answer.
func (s *Stream) Create(req *pb.WatchCreateRequest) *pb.WatchResponse {
	s.t.Helper()
	s.SendCreate(req)
	m := s.Next()
	if !m.Created {
		s.t.Fatalf("answer to create is not marked created: %v", m)
	}
	return m
}

// SendCancel asks to cancel a watcher.
func (s *Stream) SendCancel(id int64) {
	s.t.Helper()
	err := s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
	if err != nil {
		s.t.Fatalf("cancel watch: %v", err)
	}
}

// SendProgress asks for a progress notice.
func (s *Stream) SendProgress() {
	s.t.Helper()
	err := s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
	if err != nil {
		s.t.Fatalf("request progress: %v", err)
	}
}

// Next returns the next answer, which must come soon.
func (s *Stream) Next() *pb.WatchResponse {
	s.t.Helper()
	m := s.Maybe(10 * time.Second)
	if m == nil {
		s.t.Fatalf("no answer on the watch stream within 10 s (stream error: %v)", s.Err())
	}
	return m
}

// Maybe returns the next answer, or nil when none comes within d.
func (s *Stream) Maybe(d time.Duration) *pb.WatchResponse {
	select {
	case m := <-s.got:
		return m
	case <-time.After(d):
		return nil
	}
}

// Err returns the error that ended the stream, nil while it lives.
func (s *Stream) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// End waits for the end of the stream, at most d, and returns its error; answers are dropped.
func (s *Stream) End(d time.Duration) error {
	s.t.Helper()
	for end := time.After(d); ; {
		select {
		case _, ok := <-s.got:
			if !ok {
				return s.Err()
			}
		case <-end:
			s.t.Fatalf("the watch stream did not end within %v", d)
		}
	}
}

// Events collects answers of one watcher until it has n events. Answers for other
// watchers fail the test, as do events that go back in revision.
func (s *Stream) Events(id int64, n int) []*mvccpb.Event {
	s.t.Helper()
	var evs []*mvccpb.Event
	for len(evs) < n {
		m := s.Next()
		if m.WatchId != id || m.Canceled || m.Created {
			s.t.Fatalf("after %d of %d events of watcher %d: %v", len(evs), n, id, m)
		}
		for _, e := range m.Events {
			if len(evs) > 0 && e.Kv.ModRevision < evs[len(evs)-1].Kv.ModRevision {
				s.t.Fatalf("event at %d after one at %d", e.Kv.ModRevision, evs[len(evs)-1].Kv.ModRevision)
			}
			if e.Kv.ModRevision > m.Header.Revision {
				s.t.Fatalf("event at %d under a header at %d", e.Kv.ModRevision, m.Header.Revision)
			}
			evs = append(evs, e)
		}
	}
	if len(evs) != n {
		s.t.Fatalf("%d events, want %d: %v", len(evs), n, evs)
	}
	return evs
}

// EventText formats an event as PUT k=v@rev or DELETE k@rev.
func EventText(e *mvccpb.Event) string {
	if e.Type == mvccpb.Event_DELETE {
		return fmt.Sprintf("DELETE %s@%d", e.Kv.Key, e.Kv.ModRevision)
	}
	return fmt.Sprintf("PUT %s=%s@%d", e.Kv.Key, e.Kv.Value, e.Kv.ModRevision)
}

package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

// Snapshot is the data file of a member, followed by its SHA-256, as it is received. This is also
// the format of snapshot files. Only one goroutine may use it, and it must be closed.
type Snapshot struct {
	cancel  context.CancelFunc
	release func()
	recv    func() (*rpcpb.SnapshotResponse, error)
	version string
	left    uint64 // remaining bytes after the last message, as the server reports them
	blob    []byte // received and not read
	// sum is the hash of all received bytes except tail.
	sum  hash.Hash
	tail []byte // the last received bytes, which may be the SHA-256
	err  error
}

// Snapshot starts to receive the data file of the member at an endpoint, or at any endpoint if it
// is empty. The transfer ends with ctx. It cannot be resumed after an error.
func (c *Client) Snapshot(ctx context.Context, endpoint string) (*Snapshot, error) {
	e, release, err := c.endpointNamed(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	k := call{method: services.Maintenance_Snapshot_FullMethodName, local: true, idempotent: true}
	ctx, cancel := context.WithCancel(ctx)
	s := &Snapshot{cancel: cancel, release: release, sum: sha256.New()}
	fail := func(err error) error {
		s.Close() // always returns nil
		if ctxErr := ctx.Err(); ctxErr != nil && !errors.Is(ctxErr, context.Canceled) {
			return c.contextError(ctx, k, e, attempt{err: err}, nil)
		}
		return callError(k, e, c.decide(k, attempt{err: err}))
	}
	out, err := c.outgoing(ctx, k)
	if err != nil {
		return nil, fail(err)
	}
	began := time.Now()
	stream, err := e.conn.NewStream(out, &services.Maintenance_ServiceDesc.Streams[0], k.method)
	for (endpoint != "" || !c.pool.anyReady()) && c.awaitsConnection(ctx, began, err) {
		stream, err = e.conn.NewStream(out, &services.Maintenance_ServiceDesc.Streams[0], k.method)
	}
	if err != nil {
		return nil, fail(err)
	}
	g := grpc.GenericClientStream[rpcpb.SnapshotRequest, rpcpb.SnapshotResponse]{ClientStream: stream}
	if err = g.Send(new(rpcpb.SnapshotRequest)); err == nil || err == io.EOF {
		err = g.CloseSend()
	}
	if err != nil {
		return nil, fail(err)
	}
	s.recv = func() (*rpcpb.SnapshotResponse, error) {
		m, err := g.Recv()
		if err != nil && err != io.EOF {
			err = callError(k, e, c.decide(k, attempt{err: err}))
		}
		return m, err
	}
	first, err := g.Recv() // contains the version; fails if the call is not allowed
	if err != nil && err != io.EOF {
		return nil, fail(err)
	}
	s.version = first.GetVersion()
	s.take(first)
	return s, nil
}

// Version returns the version of the storage format, or an empty string if the server does not
// report it.
func (s *Snapshot) Version() string { return s.version }

// Read reads the file. At the end it returns io.EOF if the SHA-256 matches, and another error
// otherwise.
func (s *Snapshot) Read(p []byte) (int, error) {
	for len(s.blob) == 0 {
		if s.err != nil {
			return 0, s.err
		}
		m, err := s.recv()
		if err == io.EOF {
			err = s.check()
		}
		s.err = err
		s.take(m)
	}
	n := copy(p, s.blob)
	s.blob = s.blob[n:]
	return n, nil
}

// Remaining returns the number of bytes that Read will still return, without the SHA-256 if it has not
// been received yet. It is 0 if the server does not report it.
func (s *Snapshot) Remaining() int64 { return int64(s.left) + int64(len(s.blob)) }

// take adds received bytes to the sum and makes them available to Read.
func (s *Snapshot) take(m *rpcpb.SnapshotResponse) {
	blob := m.GetBlob()
	s.blob = blob
	s.left = m.GetRemainingBytes()
	if over := len(blob) - sha256.Size; over > 0 { // so that the data are not copied
		s.sum.Write(s.tail)
		s.sum.Write(blob[:over])
		s.tail = s.tail[:0]
		blob = blob[over:]
	}
	s.tail = append(s.tail, blob...)
	if over := len(s.tail) - sha256.Size; over > 0 {
		s.sum.Write(s.tail[:over])
		s.tail = append(s.tail[:0], s.tail[over:]...)
	}
}

// check returns io.EOF if the received SHA-256 matches the data.
func (s *Snapshot) check() error {
	if len(s.tail) < sha256.Size {
		return fmt.Errorf("client: snapshot ended after %d bytes; request it again", len(s.tail))
	}
	if !bytes.Equal(s.sum.Sum(nil), s.tail) {
		return errors.New("client: SHA-256 of the snapshot does not match its data; request it again")
	}
	return io.EOF
}

// Close ends the transfer and returns nil. It may be called more than once.
func (s *Snapshot) Close() error {
	s.cancel()
	if s.release != nil {
		s.release()
		s.release = nil
	}
	if s.err == nil {
		s.err = ErrClosed
	}
	return nil
}

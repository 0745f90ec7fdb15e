package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/operator/history"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/snapshot"
)

// Snapshot is a snapshot file that is open for reading. Nothing changes the file.
type Snapshot struct{ m *apply.Machine }

// OpenSnapshot verifies the checksum and the data of a snapshot file, and opens it. progress may be nil.
func OpenSnapshot(ctx context.Context, path string, progress snapshot.Progress) (*Snapshot, error) {
	if err := snapshot.VerifyContext(ctx, path, progress); err != nil {
		return nil, err
	}
	if err := snapshot.Check(ctx, path); err != nil {
		return nil, err
	}
	return OpenChecked(path)
}

// OpenChecked opens a snapshot or data file that the caller has checked.
func OpenChecked(path string) (*Snapshot, error) {
	m, err := apply.Open(path, apply.Options{Backend: backend.Options{ReadOnly: true, LockTimeout: time.Second}})
	if err != nil {
		return nil, err
	}
	return &Snapshot{m}, nil
}

// Close closes the file.
func (s *Snapshot) Close() error { return s.m.Close() }

// RevisionAt returns the revision of the snapshot for a time, like [client.Client.RevisionAt].
func (s *Snapshot) RevisionAt(_ context.Context, t time.Time) (int64, error) {
	return s.m.Times.View(s.m.KV.CompactedRevision(), s.m.KV.Revision()).At(t)
}

// LastChange returns the last revision of the snapshot, and its time if that is known.
func (s *Snapshot) LastChange() (revision int64, at time.Time) {
	revision = s.m.KV.Revision()
	if ms, before := s.m.Times.View(0, revision).Time(revision); !before {
		at = time.UnixMilli(ms)
	}
	return revision, at
}

// state returns keys at a revision of the snapshot, where 0 is the last one.
func (s *Snapshot) state(keys history.Keys, rev int64) (state, error) {
	first, last := max(s.m.KV.CompactedRevision(), 1), s.m.KV.Revision()
	if rev = cmp.Or(rev, last); rev < first || rev > last {
		return state{}, fmt.Errorf("the snapshot has the revisions from %d to %d, but not %d: choose one of them, or another snapshot", first, last, rev)
	}
	key, end := keys.Range()
	all, err := s.m.KV.Range([]byte(key), []byte(end), mvcc.RangeOptions{Rev: rev, CountOnly: true}, nil)
	return state{rev, all.Count, func(yield func(*kvpb.KeyValue, error) bool) {
		stopped := errors.New("stopped")
		_, err := s.m.KV.Range([]byte(key), []byte(end), mvcc.RangeOptions{Rev: rev}, func(row []byte) error {
			kv := new(kvpb.KeyValue)
			if err := kv.UnmarshalVT(row); err != nil {
				return err
			}
			if !yield(kv, nil) {
				return stopped
			}
			return nil
		})
		if err != nil && !errors.Is(err, stopped) {
			yield(nil, fmt.Errorf("cannot read the snapshot: %w", err))
		}
	}}, err
}

// Foreign reports whether the snapshot is from another cluster than that of keys. A restored cluster
// counts as another one. Foreign compares the origins if both are known, and otherwise looks for a
// common member. The client needs [ReadOrigin] to learn the origin.
func (s *Snapshot) Foreign(ctx context.Context, keys history.Keys) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, keys.Timeout)
	defer cancel()
	var md metadata.MD
	_, _ = keys.Client.Users().Status(context.WithValue(ctx, headerKey{}, &md)) // the members decide then
	if origin := md.Get(headers.Origin); len(origin) == 1 && s.m.Members.Origin() != 0 {
		return origin[0] != strconv.FormatUint(s.m.Members.Origin(), 16), nil
	}
	list, err := keys.Client.MemberList(ctx)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(list.Members, func(m *rpcpb.Member) bool { return s.m.Members.Get(member.ID(m.ID)) != nil }), nil
}

// headerKey is the key of a context value: the *metadata.MD that receives the header of a response.
type headerKey struct{}

// ReadOrigin returns the option that lets [Snapshot.Foreign] read the origin of a cluster. Members send
// it as gRPC metadata, which the client does not return.
func ReadOrigin() client.Option {
	return client.WithGRPC(grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if md, ok := ctx.Value(headerKey{}).(*metadata.MD); ok {
				opts = append(slices.Clip(opts), grpc.Header(md))
			}
			return invoke(ctx, method, req, resp, conn, opts...)
		}))
}

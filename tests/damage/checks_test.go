package damage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// watcher is a watch of all keys that requests change.
type watcher struct {
	stream pb.Watch_WatchClient
	cancel context.CancelFunc
	next   int64 // the first revision that was not delivered
}

func (c *client) watch(conn *grpc.ClientConn, from int64) (*watcher, error) {
	ctx, cancel := context.WithCancel(c.ctx)
	defer time.AfterFunc(callLimit, cancel).Stop()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err == nil {
		create := &pb.WatchCreateRequest{Key: firstKey, RangeEnd: endKey, StartRevision: from, PrevKv: true}
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return &watcher{stream, cancel, from}, nil
}

// drain checks the events of w up to the revision of the model, and ends w.
func (c *client) drain(w *watcher) error {
	defer w.cancel()
	defer time.AfterFunc(callLimit, w.cancel).Stop()
	// A progress notification reveals a gap at the end. If Send fails, Recv returns the reason.
	_ = w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
	for w.next <= c.model.rev() {
		resp, err := w.stream.Recv()
		switch {
		case err != nil:
			return err
		case resp.CompactRevision > c.mayBeCompacted, resp.CompactRevision != 0 && resp.CompactRevision < w.next:
			return wrong("watch at revision %d: compacted at %d, but the last compaction is at %d", w.next, resp.CompactRevision, c.mayBeCompacted)
		case resp.Canceled:
			return fmt.Errorf("watch canceled: %s", resp.CancelReason)
		case !resp.Created && len(resp.Events) == 0 && resp.Header.Revision >= w.next:
			return violated("gap in a watch", "progress to revision %d without the events of %d", resp.Header.Revision, w.next)
		}
		for events := resp.Events; len(events) > 0 && w.next <= c.model.rev(); w.next++ {
			for _, want := range c.model[w.next].events {
				if len(events) == 0 || events[0].Kv.GetModRevision() > w.next {
					return violated("gap in a watch", "the event of %s at revision %d is missing", want.Kv.Key, w.next)
				}
				if err := c.checkEvent(events[0], want); err != nil {
					return wrong("watch at revision %d: %v", w.next, err)
				}
				events = events[1:]
			}
		}
	}
	return nil
}

func (c *client) checkEvent(got, want *mvccpb.Event) error {
	if got.Type != want.Type {
		return fmt.Errorf("got %v of %q, want %v of %q", got.Type, got.Kv.GetKey(), want.Type, want.Kv.Key)
	}
	if err := differs(got.Kv, want.Kv); err != nil || got.PrevKv == nil && want.Kv.ModRevision <= c.mayBeCompacted {
		return err
	}
	if err := differs(got.PrevKv, want.PrevKv); err != nil {
		return fmt.Errorf("previous pair: %w", err)
	}
	return nil
}

// replay checks the history from a revision on.
func (c *client) replay(conn *grpc.ClientConn, from int64) error {
	from = max(from, 2)
	if from > c.model.rev() {
		return c.catchUp(conn)
	}
	w, err := c.watch(conn, from)
	if err != nil {
		return err
	}
	return c.drain(w)
}

func (c *client) checkLeases(conn *grpc.ClientConn) error {
	if err := c.catchUp(conn); err != nil {
		return err
	}
	ctx, cancel := c.limit()
	defer cancel()
	list, err := pb.NewLeaseClient(conn).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return err
	}
	var listed []int64
	for _, l := range list.Leases {
		listed = append(listed, l.ID)
	}
	if err := c.checkLeaseIDs(listed); err != nil {
		return wrong("list of leases: %v", err)
	}
	for _, id := range c.leases {
		resp, err := pb.NewLeaseClient(conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
		if err != nil {
			return err
		}
		var keys []string
		for _, key := range resp.Keys {
			keys = append(keys, string(key))
		}
		slices.Sort(keys)
		err = c.explain(func(m model) (model, error) {
			if want := m.now().attached(id); resp.GrantedTTL != leaseTTL || resp.TTL < leaseTTL/2 || !slices.Equal(keys, want) {
				return nil, wrong("lease %d: got {%v}, want TTL %d and keys %q", id, resp, leaseTTL, want)
			}
			return m, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *client) checkLeaseIDs(got []int64) error {
	for _, id := range slices.Concat(c.leases, c.revoked) {
		if want := slices.Contains(c.leases, id); slices.Contains(got, id) != want {
			return fmt.Errorf("lease %d exists: %t, want %t", id, !want, want)
		}
	}
	return nil
}

// account is the name of a user and of its role. They fill the tables of authentication, which stays off.
const account = "reader"

var permission = &authpb.Permission{Key: firstKey, RangeEnd: endKey}

func (c *client) checkAccount(conn *grpc.ClientConn) error {
	ctx, cancel := c.limit()
	defer cancel()
	auth := pb.NewAuthClient(conn)
	users, err := auth.UserList(ctx, &pb.AuthUserListRequest{})
	if err != nil {
		return err
	}
	roles, err := auth.RoleList(ctx, &pb.AuthRoleListRequest{})
	if err != nil {
		return err
	}
	want := []string{account}
	if !slices.Equal(users.Users, want) || !slices.Equal(roles.Roles, want) {
		return wrong("got users %q and roles %q, want %q", users.Users, roles.Roles, want)
	}
	user, err := auth.UserGet(ctx, &pb.AuthUserGetRequest{Name: account})
	if err != nil {
		return err
	}
	role, err := auth.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: account})
	if err != nil {
		return err
	}
	if !slices.Equal(user.Roles, want) || len(role.Perm) != 1 || !proto.Equal(role.Perm[0], permission) {
		return wrong("the user has the roles %q, and the role has the permissions %v", user.Roles, role.Perm)
	}
	return nil
}

// checkSnapshot returns a violation if a member delivers a complete snapshot with wrong contents.
func (c *client) checkSnapshot(conn *grpc.ClientConn) error {
	if err := c.catchUp(conn); err != nil || len(c.model.now()) > keyCount {
		return err // a large store would take too long
	}
	ctx, cancel := c.limit()
	defer cancel()
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})
	var data []byte
	for err == nil {
		var resp *pb.SnapshotResponse
		resp, err = stream.Recv()
		data = append(data, resp.GetBlob()...)
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	end := max(0, len(data)-sha256.Size)
	if sum := sha256.Sum256(data[:end]); !bytes.Equal(sum[:], data[end:]) {
		return errors.New("the checksum of the snapshot is wrong") // so no restore accepts it
	}
	f, err := readBolt(data[:end])
	if err == nil {
		err = c.explain(func(m model) (model, error) { return m, c.checkRows(m, f.buckets["key"]) })
	}
	if err == nil {
		err = c.checkLeaseTable(f.buckets["lease"])
	}
	if err != nil {
		return violated("wrong snapshot", "%v", err)
	}
	return nil
}

// checkRows checks that each row is an event of m, and that only compacted rows are missing.
func (c *client) checkRows(m model, rows []*element) error {
	for rev, r := range m {
		for sub, e := range r.events {
			key := binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, uint64(rev)), '_'), uint64(sub))
			want := e.Kv
			if e.Type == mvccpb.Event_DELETE {
				key, want = append(key, 't'), &mvccpb.KeyValue{Key: want.Key}
			}
			if len(rows) == 0 || !bytes.Equal(rows[0].key, key) {
				if int64(rev) > c.mayBeCompacted || m[c.mayBeCompacted].keys[string(want.Key)] == want {
					return fmt.Errorf("the row of %s at revision %d is missing", want.Key, rev)
				}
				continue
			}
			got := new(mvccpb.KeyValue)
			if err := errors.Join(proto.Unmarshal(rows[0].value, got), differs(got, want)); err != nil {
				return fmt.Errorf("row at revision %d: %w", rev, err)
			}
			rows = rows[1:]
		}
	}
	if len(rows) > 0 {
		return fmt.Errorf("no write has made the row %x", rows[0].key)
	}
	return nil
}

func (c *client) checkLeaseTable(table []*element) error {
	var ids []int64
	for _, e := range table {
		var l leasepb.Lease
		if err := proto.Unmarshal(e.value, &l); err != nil || l.TTL != leaseTTL || !bytes.Equal(e.key, binary.BigEndian.AppendUint64(nil, uint64(l.ID))) {
			return fmt.Errorf("lease %x has the value %x", e.key, e.value)
		}
		ids = append(ids, l.ID)
	}
	return c.checkLeaseIDs(ids)
}

// checkAll writes through a member, and reads each of its rows and most of its tables.
func (c *client) checkAll(conn *grpc.ClientConn) error {
	for _, check := range []func() error{
		func() error { return c.get(conn, &pb.RangeRequest{Key: firstKey, RangeEnd: endKey}) },
		func() error { return c.put(conn, &pb.PutRequest{Key: c.key(), Value: c.text(20)}) },
		func() error {
			return c.get(conn, &pb.RangeRequest{Key: firstKey, RangeEnd: endKey, Revision: c.mayBeCompacted})
		},
		func() error { return c.get(conn, &pb.RangeRequest{Key: firstKey, Revision: max(c.compacted-1, 0)}) },
		func() error { return c.replay(conn, c.mayBeCompacted+1) },
		func() error {
			return c.get(conn, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{255}, CountOnly: true})
		},
		func() error { return c.checkLeases(conn) },
		func() error { return c.checkAccount(conn) },
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

package recovery

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// history sends random requests of several users to etcd. Many are refused.
type history struct {
	*rand.Rand
	t       *testing.T
	version string
	c       caller
	alarms  bool // whether to raise alarms

	tokens              map[string]context.Context
	revision, compacted int64
	accepted, refused   int
}

func newHistory(t *testing.T, r release, round int) *history {
	random := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), uint64(round)<<8|uint64(r.version[2])))
	return &history{Rand: random, t: t, version: r.version, tokens: map[string]context.Context{}}
}

func (h *history) one(of ...string) string { return of[h.IntN(len(of))] }
func (h *history) key() []byte             { return []byte(h.one("a", "b", "c") + h.one("", "", "1")) }
func (h *history) end() []byte             { return []byte(h.one("", "", "b", "d", "d")) }
func (h *history) lease() int64            { return 1 + h.Int64N(4) }
func (h *history) root() context.Context   { return h.c.as(h.t.Context(), "root", "secret") }

// steps sends n requests.
func (h *history) steps(n int) {
	for range n {
		var err error
		if user := h.one("root", "root", "ann", "ann", "bob", "nobody"); h.IntN(3) > 0 {
			err = h.changeKeys(h.token(user), user == "root")
		} else {
			err = h.changeRights(h.token(h.one("root", "root", "root", user)))
		}
		if err != nil {
			h.refused++
		} else {
			h.accepted++
		}
	}
}

// token returns a context with a token of the user, which is often outdated.
func (h *history) token(user string) context.Context {
	if none := h.t.Context(); h.IntN(3) > 0 || h.tokens[user] == nil {
		for _, password := range append([]string{"secret"}, passwords...) {
			if h.tokens[user] = h.c.as(none, user, password); h.tokens[user] != none {
				break
			}
		}
	}
	return h.tokens[user]
}

func (h *history) put() *pb.PutRequest {
	p := &pb.PutRequest{Key: h.key(), Value: fmt.Append(nil, h.Uint32()), PrevKv: h.IntN(4) == 0}
	switch h.IntN(8) {
	case 0:
		p.IgnoreValue, p.Value = true, nil
	case 1:
		p.IgnoreLease = true
	case 2, 3:
		p.Lease = h.lease()
	}
	return p
}

// txn returns a transaction. Unless full is set, it has nothing on which patch releases disagree. It reads
// only the key of its compare: members of etcd 3.5 and 3.6 come to differ if just a read is refused.
func (h *history) txn(full bool) *pb.TxnRequest {
	key, put := h.key(), h.put()
	txn := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Version{Version: h.Int64N(2)}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: h.key()}}}},
		Failure: []*pb.RequestOp{putOp(put), {Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
	}
	if full {
		txn.Success = append(txn.Success, nestedOp(h.put()))
	} else {
		put.Lease, put.PrevKv = 0, false
	}
	return txn
}

func putOp(p *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: p}}
}

func nestedOp(p *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{putOp(p)}}}}
}

func (h *history) changeKeys(ctx context.Context, root bool) (err error) {
	switch n := h.IntN(100); {
	case n < 40:
		var r *pb.PutResponse
		r, err = h.c.Put(ctx, h.put())
		h.revision = max(h.revision, r.GetHeader().GetRevision())
	case n < 65:
		_, err = h.c.Txn(ctx, h.txn(root || h.version == "3.7"))
	case n < 75:
		_, err = h.c.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: h.key(), RangeEnd: h.end(), PrevKv: h.IntN(3) == 0})
	case n < 88:
		_, err = h.c.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: h.lease(), TTL: 10_000 + h.Int64N(1000)})
	case n < 97:
		_, err = h.c.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: h.lease()})
	case n < 99 || !h.alarms:
		if _, err = h.c.Compact(ctx, &pb.CompactionRequest{Revision: h.revision / 3}); err == nil {
			h.compacted = h.revision / 3
		}
	default:
		alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
		must.Get(h.c.Alarm(h.root(), alarm))(h.t)
		h.steps(10)
		alarm.Action = pb.AlarmRequest_DEACTIVATE
		must.Get(h.c.Alarm(h.root(), alarm))(h.t)
	}
	return err
}

func (h *history) changeRights(ctx context.Context) (err error) {
	user, role := h.one("ann", "bob"), h.one("r1", "r2")
	switch n := h.IntN(100); {
	case n < 12:
		options := &authpb.UserAddOptions{NoPassword: h.IntN(8) == 0}
		_, err = h.c.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: h.one(passwords...), Options: options})
	case n < 24:
		_, err = h.c.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: role})
	case n < 40:
		_, err = h.c.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role})
	case n < 75:
		p := &authpb.Permission{PermType: authpb.Permission_Type(h.IntN(3)), Key: h.key(), RangeEnd: h.end()}
		_, err = h.c.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: p})
	case n < 87:
		_, err = h.c.RoleRevokePermission(ctx, &pb.AuthRoleRevokePermissionRequest{Role: role, Key: h.key(), RangeEnd: h.end()})
	case n < 93:
		_, err = h.c.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: user, Password: h.one(passwords...)})
	case n < 96:
		_, err = h.c.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: user, Role: role})
	case n < 98:
		_, err = h.c.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: user})
	case n < 99:
		_, err = h.c.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: role})
	default:
		_, err = h.c.AuthDisable(ctx, &pb.AuthDisableRequest{})
		h.steps(3)
		must.Get(h.c.AuthEnable(h.root(), &pb.AuthEnableRequest{}))(h.t)
	}
	return err
}

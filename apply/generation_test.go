package apply_test

import (
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
)

func beginGeneration(generation string) *requestpb.InternalRaftRequest {
	return &requestpb.InternalRaftRequest{GenerationBegin: &requestpb.BeginGenerationRequest{User: "a", Generation: generation}}
}

func revokeGeneration(generation string) *requestpb.InternalRaftRequest {
	return &requestpb.InternalRaftRequest{GenerationRevoke: &coorddpb.RevokeGenerationRequest{User: "a", Generation: generation}}
}

func TestGenerationsNeedRootAndTheirLevel(t *testing.T) {
	r := newOwnersReplica(t, member.LeaseLevel)
	for _, req := range []*requestpb.InternalRaftRequest{beginGeneration("1"), revokeGeneration("")} {
		r.wantError(sentBy("a", req), errs.ErrPermissionDenied)
		r.wantError(sentBy("root", req), errs.ErrCredentialsUnsupported)
	}
}

func TestLifeOfGeneration(t *testing.T) {
	r := newOwnersReplica(t, member.OwnerLevel)
	step := func(req *requestpb.InternalRaftRequest, want string) {
		t.Helper()
		r.do(sentBy("root", req))
		if got := r.m.Auth.Current().User("a").Generation; got != want {
			t.Fatalf("the generation is %q, want %q", got, want)
		}
	}
	step(beginGeneration("1"), "1")
	step(beginGeneration("2"), "1")
	step(&requestpb.InternalRaftRequest{AuthUserChangePassword: &rpcpb.AuthUserChangePasswordRequest{Name: "a", HashedPassword: "x"}}, "1")
	step(revokeGeneration("1"), "")
	step(beginGeneration("3"), "3")
	r.m.Publish()
	must.OK(t, r.m.Commit(true))
	r.crash()
	step(revokeGeneration("1"), "3")
	step(revokeGeneration(""), "")
	step(beginGeneration("4"), "4")
	r.do(sentBy("root", &requestpb.InternalRaftRequest{AuthUserDelete: &rpcpb.AuthUserDeleteRequest{Name: "a"}}))
	r.wantError(sentBy("root", beginGeneration("5")), errs.ErrUserNotFound)
	step(&requestpb.InternalRaftRequest{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: "a"}}, "")
	step(beginGeneration("6"), "6")
	r.m.LowerLevel(member.OriginLevel)
	if users := r.m.Auth.Current().WithGeneration(); len(users) > 0 {
		t.Errorf("at a lower level, %q have a generation", users)
	}
}

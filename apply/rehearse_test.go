package apply_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/member"
)

func TestLacksRoomSeesTheLeasesOfItsCaller(t *testing.T) {
	r := newOwnersReplica(t, member.OwnerLevel)
	r.do(isolate("a", 5))
	r.do(sentBy("root", &requestpb.InternalRaftRequest{QuotaSet: &coorddpb.SetQuotaRequest{Prefix: []byte("a"), MaxBytes: 100}}))
	r.do(sentBy("a", grantReq(1, 60)))
	r.do(sentBy("b", grantReq(2, 60)))
	for id, want := range map[int64]error{1: errs.ErrPrefixQuota, 2: nil, 3: nil} {
		if err := r.m.LacksRoom(sentBy("a", put("a", strings.Repeat("v", 1000), id))); !errors.Is(err, want) {
			t.Errorf("with lease %d: got %v, want %v", id, err, want)
		}
	}
}

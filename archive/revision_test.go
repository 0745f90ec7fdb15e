package archive

import (
	"errors"
	"os"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/internal/test/must"
)

func TestRevisionsOfExpiriesCount(t *testing.T) {
	a := newSide(t)
	b := a
	b.name, b.shared = "b", 9
	a.logs(1, 9, 30)
	b.logs(9, 12)
	a.snapshot(3)
	a.want(Target{Revision: 20}, 3, 30) // the other side of the fork is too short

	data, err := (&requestpb.InternalRaftRequest{LeaseExpiry: &requestpb.LeaseExpiryRequest{Ids: make([]int64, maxEntryRevisions)}}).MarshalVT()
	must.OK(t, err)
	e := b.entry(13)
	e.Data = data
	l, object, err := b.a.EncodeLog(Header{From: b.at(12)}, []*raftpb.Entry{e})
	must.OK(t, errors.Join(err, b.a.Write(t.Context(), l.Name(), object)))
	_, err = a.choose(Target{Revision: 20})
	wantError(t, err, "fork")
	b.want(Target{Revision: 12 + maxEntryRevisions}, 3, 13)
	_, err = a.choose(Target{Revision: 13 + maxEntryRevisions})
	wantError(t, err, "does not cover")

	must.OK(t, os.Truncate(b.path(l.Name()), int64(len(object)-1)))
	a.want(Target{Revision: 20}, 3, 30)
	_, err = a.choose(Target{Revision: 100})
	wantError(t, err, l.Name())
}

package ctl

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Watches, reads and compactions with the revisions of a restored cluster are reported by any member.
func TestDoctorClientsAhead(t *testing.T) {
	testenv.SkipLong(t)
	const restored = 4 << 40
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		c, ctx := l.nodes["m2"].Client(), l.t.Context()
		want := func(severity doctor.Severity, revision int64) {
			l.t.Helper()
			l.wait(6 * time.Second)
			f := l.findings("", "clients-ahead")[0]
			if l.advised(f, "(docs/recovery.md#undo-a-restore)"); f.Severity != severity || !strings.Contains(f.Seen, fmt.Sprint("asked m2 for revision ", revision)) {
				l.t.Errorf("want %s for revision %d: %+v", severity, revision, f)
			}
		}
		watching, stop := context.WithCancel(ctx)
		defer stop()
		c.Watch(watching, "k", client.WithRev(100))
		c.Watch(watching, "k", client.WithRev(math.MaxInt64-2))
		l.settle()
		l.findings("")
		c.Watch(watching, "k", client.WithRev(restored))
		want(doctor.Urgent, restored)
		stop()
		want(doctor.Advice, restored)

		for i, request := range []func(rev int64) (any, error){
			func(rev int64) (any, error) { return c.Get(ctx, "k", client.WithRev(rev)) },
			func(rev int64) (any, error) { return c.Compact(ctx, rev) },
			func(rev int64) (any, error) { return c.Txn(ctx).Then(client.OpGet("k", client.WithRev(rev))).Commit() },
			func(rev int64) (any, error) {
				return c.Txn(ctx).Then(client.OpPut("l", ""), client.OpGet("k", client.WithRev(rev))).Commit()
			},
		} {
			rev := restored + 1 + int64(i)
			if _, err := request(rev); !errors.Is(err, errs.ErrFutureRev) {
				l.t.Fatal(i, err)
			}
			want(doctor.Advice, rev)
		}
	})
}

// A member that is far behind does not blame the clients of the others.
func TestDoctorLagIsNotAhead(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = compacting
		l.found("m1", "m2", "m3")
		l.lead("m1")
		l.sever("m1", "m3", true)
		l.sever("m2", "m3", true)
		const writes = 10_100
		l.write(writes, 1, 0)
		w, err := services.NewWatchClient(l.nodes["m3"].Conn()).Watch(l.t.Context())
		must.OK(l.t, err)
		create := &rpcpb.WatchCreateRequest{Key: []byte("k"), StartRevision: writes}
		must.OK(l.t, w.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}))
		if resp, err := w.Recv(); err != nil || resp.Canceled || resp.Header.Revision > 10 {
			l.t.Fatal(resp, err)
		}
		l.settle()
		l.sever("m1", "m3", false)
		l.sever("m2", "m3", false)
		l.settle()
		l.findings("")
	})
}

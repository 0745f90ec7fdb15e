package releases

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/tests/cluster"
)

// Beside a release below level 4, a put with a TTL is refused at every member, and the new fields do not
// make data differ.
func TestLeaseFeaturesDuringUpgrade(t *testing.T) { eachBelow(t, member.LeaseLevel, leaseFeaturesWait) }

func leaseFeaturesWait(t *testing.T, r *release) {
	c := cluster.Prepare(t, 3, often)
	c.Members[0].Use(r.program(t))
	c.Start(t)
	awaitLevel(t, nil, r.level, c.Members...)
	ctx, ttl := t.Context(), client.WithTTL(time.Second)
	for i, m := range c.Members {
		own := must.Get(client.New([]string{m.ClientURL}))(t)
		defer own.Close()
		_, plain := own.Put(ctx, "refused", "v", ttl)
		_, inTxn := own.Txn(ctx).Then(client.OpPut("refused", "v", ttl)).Commit()
		if !errors.Is(plain, errs.ErrPutTTLUnsupported) || !errors.Is(inTxn, errs.ErrPutTTLUnsupported) {
			t.Errorf("%s: %v and %v", m.Name, plain, inTxn)
		}
		wantQuotasToWait(t, m, own)
		if i > 0 {
			must.Get(own.Grant(ctx, 3600, client.WithLeaseName("ann")))(t)
			continue
		}
		must.Get(services.NewKVClient(own.Conn()).Put(ctx, &rpcpb.PutRequest{Key: []byte("unguarded"), TtlSeconds: 1}))(t)
		foreign := &rpcpb.PutRequest{Key: []byte("foreign")}
		foreign.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(nil, 100, protowire.BytesType), "no TTL"))
		must.Get(services.NewKVClient(own.Conn()).Put(ctx, foreign))(t)
		short := must.Get(own.Grant(ctx, 2))(t)
		put, err := own.Put(ctx, "expires", "v", client.WithLease(client.LeaseID(short.ID)))
		if !errors.Is(err, errs.ErrLeaseNotFound) { // it is, after a long pause of this machine
			must.OK(t, err)
			must.Get(own.Watch(ctx, "expires", client.WithRev(put.Header.Revision+1)).Next(ctx))(t)
		}
	}
	c.SameHash(t, limit)
	for i, m := range c.Members {
		if kvs := must.Get(c.Etcd(t, i).Get(ctx, "unguarded"))(t).Kvs; len(kvs) != 1 || kvs[0].Lease != 0 {
			t.Errorf("%s has %v", m.Name, kvs)
		}
		wantNoDifference(t, m)
	}
}

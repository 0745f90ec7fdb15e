package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

func TestMetricsHaveFullestQuotaWithoutItsName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, metrics := measured(t)
		for _, r := range []*coorddpb.SetQuotaRequest{
			{Prefix: []byte("acme-large/"), MaxKeys: 100, MaxBytes: 1000},
			{Prefix: []byte("acme-small/"), MaxKeys: 1},
		} {
			must.Get(n.SetQuota(t.Context(), r))(t)
		}
		for _, key := range []string{"acme-large/1", "acme-large/2", "acme-small/1"} {
			put(t, n, key, "")
		}
		if _, err := n.Put(t.Context(), &rpcpb.PutRequest{Key: []byte("acme-small/2")}); !errors.Is(err, errs.ErrPrefixQuota) {
			t.Fatalf("a put beyond the quota: %v", err)
		}
		want := func(values map[string]float64) {
			t.Helper()
			for name, value := range values {
				if got := gathered(t, metrics, "coordd_quota_"+name); got != value {
					t.Errorf("%s is %v, want %v", name, got, value)
				}
			}
		}
		want(map[string]float64{"keys": 1, "max_keys": 1, "bytes": 2 * (12 + 64), "max_bytes": 1000, "refusals_total": 1})
		if all := fmt.Sprint(must.Get(metrics.Gather())(t)); strings.Contains(all, "acme") {
			t.Error("the metrics name a prefix")
		}

		must.Get(n.DeleteQuota(t.Context(), &coorddpb.DeleteQuotaRequest{Prefix: []byte("acme-small/")}))(t)
		want(map[string]float64{"keys": 2, "max_keys": 100, "refusals_total": 1})
	})
}

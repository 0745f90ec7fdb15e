package client_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestQuotaRefusesOnlyItsPrefix(t *testing.T) {
	c, ctx := testnode.Start(t).Client(), testnode.Context(t)
	testnode.AwaitLeaseLevel(t, c)
	value := strings.Repeat("v", 400)
	_, err := c.Put(ctx, "a/old", value)
	must.OK(t, err)
	_, err = c.SetQuota(ctx, "a/", client.QuotaLimits{Bytes: 1000})
	must.OK(t, err)
	counted := func(want int64) {
		t.Helper()
		testbed.Until(t, "the count", func() bool {
			list, err := c.Quotas(ctx)
			return err == nil && !list[0].Counting && list[0].Bytes == want
		})
	}
	counted(5 + 400 + 64)
	_, err = c.Put(ctx, "a/old", value)
	must.OK(t, err)

	_, err = c.Put(ctx, "a/old", value)
	const want = `etcdserver: mvcc: database space exceeded: a prefix has reached its quota: "a/" has 938 of 1000 bytes with its history, ` +
		"and the write adds 469; delete keys and wait for a compaction, or let root raise the limit with coordd quota set"
	if !errors.Is(err, errs.ErrPrefixQuota) || !errors.Is(err, errs.ErrNoSpace) || err.Error() != want {
		t.Fatalf("a put into a full prefix: %v", err)
	}
	session, err := concurrency.NewSession(ctx, c)
	must.OK(t, err)
	defer session.Close()
	if err := concurrency.NewMutex(session, "a/lock").Lock(ctx); !errors.Is(err, errs.ErrPrefixQuota) {
		t.Errorf("a lock in a full prefix: %v", err)
	}
	other, err := c.Put(ctx, "b/key", value)
	must.OK(t, err)

	_, err = c.Compact(ctx, other.Header.Revision)
	must.OK(t, err)
	counted(469)
	_, err = c.Put(ctx, "a/old", value)
	must.OK(t, err)
}

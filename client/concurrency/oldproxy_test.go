package concurrency_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// withoutHeaders hides the headers of responses.
type withoutHeaders struct{ grpc.ClientConnInterface }

func (c withoutHeaders) Invoke(ctx context.Context, method string, req, resp any, _ ...grpc.CallOption) error {
	return c.ClientConnInterface.Invoke(ctx, method, req, resp)
}

// bareConditions removes the namespace shop/ from the conditions of locks.
type bareConditions struct{ grpc.ClientConnInterface }

func (c bareConditions) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	if r, ok := req.(*lockpb.LockRequest); ok {
		r.ConditionKey = bytes.TrimPrefix(r.ConditionKey, []byte("shop/"))
	}
	return c.ClientConnInterface.Invoke(ctx, method, req, resp, opts...)
}

func TestSemaphoreBehindOldProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := testnode.Context(t)
		node := coorddtest.Start(t, 1).Node(0)
		proxy := withoutHeaders{namespace.Conn(bareConditions{node.Conn()}, "shop/")}
		c := fresh(t, proxy)
		wantProxy := func(err error) {
			t.Helper()
			if !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "upgrade the proxy") {
				t.Errorf("got %v", err)
			}
		}

		must.OK(t, concurrency.NewSemaphore(session(t, c), "jobs", 1).Lock(ctx))
		waiter := concurrency.NewSemaphore(session(t, c), "jobs", 1)
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := waiter.Lock(brief); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v", err)
		}
		wantProxy(waiter.Lock(ctx))

		users := node.Client().Users()
		for _, name := range []string{"root", "shop"} {
			must.Get(users.Add(ctx, name, "p"))(t)
			must.Get(users.AddRole(ctx, name))(t)
			must.Get(users.GrantRole(ctx, name, name))(t)
		}
		must.Get(users.Grant(ctx, "shop", client.PermitRead, "shop/", client.WithPrefix()))(t)
		must.Get(users.Grant(ctx, "shop", client.PermitReadWrite, "shop/jobs/", client.WithPrefix()))(t)
		must.Get(users.Enable(ctx))(t)
		tenant := must.Get(client.NewFromConn(proxy, client.WithCredentials("shop", "p")))(t)
		defer tenant.Close()
		wantProxy(concurrency.NewSemaphore(session(t, tenant), "jobs", 1).Lock(ctx))
		if err := concurrency.NewSemaphore(session(t, tenant), "other", 1).Lock(ctx); !errors.Is(err, errs.ErrPermissionDenied) {
			t.Errorf("without the permission: %v", err)
		}
		count(t, c, "jobs/", 1)
	})
}

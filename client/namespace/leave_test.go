package namespace_test

import (
	"context"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/internal/test/must"
)

func TestBorrowedConnectionKeepsItsNamespace(t *testing.T) {
	both(t, "app/", func(t *testing.T, ctx context.Context, in, all *client.Client) {
		c := must.Get(client.NewFromConn(in.Conn()))(t)
		defer c.Close()
		err := c.SetEndpoints("unix://" + t.TempDir() + "/socket")
		if err == nil || !strings.Contains(err.Error(), "outside of the namespace") {
			t.Fatalf("got %v", err)
		}
		must.Get(c.Put(ctx, "k", "v"))(t)
		want(t, "stored", keys(t, ctx, all, "app/k"), "app/k=v")
	})
}

func TestIgnoredOptionIsLogged(t *testing.T) {
	both(t, "app/", func(t *testing.T, _ context.Context, in, all *client.Client) {
		for parent, warnings := range map[*client.Client]int{in: 0, all: 1} {
			core, logged := observer.New(zap.WarnLevel)
			c := must.Get(client.NewFromConn(parent.Conn(), namespace.Option("app/"), client.WithLogger(zap.New(core))))(t)
			must.OK(t, c.Close())
			if logged.Len() != warnings {
				t.Errorf("want %d warnings, got %v", warnings, logged.All())
			}
		}
	})
}

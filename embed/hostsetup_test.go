package embed

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// putInSetup makes the functions of Handlers and Services write without a deadline, and returns their results.
func putInSetup(t *testing.T, cfg *Config) <-chan error {
	results := make(chan error, 2)
	put := func(conn grpc.ClientConnInterface) http.Handler {
		_, err := must.Get(client.NewFromConn(conn))(t).Put(context.Background(), "k", "v")
		results <- err
		return http.NotFoundHandler()
	}
	cfg.Logger = zap.NewNop()
	cfg.Handlers = map[string]func(grpc.ClientConnInterface) http.Handler{"/a": put}
	cfg.Services = func(_ *grpc.Server, conn grpc.ClientConnInterface) { put(conn) }
	return results
}

func TestSetupUsesTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := NewTestConfig(t.TempDir())
		results := putInSetup(t, cfg)
		ready(t, start(t, cfg))
		must.OK(t, <-results)
		must.OK(t, <-results)
	})
}

func TestSetupWithoutQuorumEndsWithTheContext(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := memberConfig(t, NewNetwork(), t.TempDir(), 0)
		results := putInSetup(t, cfg)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if _, err := Start(ctx, cfg); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Start returned %v", err)
		}
		for range 2 {
			if <-results == nil {
				t.Error("a write has succeeded")
			}
		}
	})
}

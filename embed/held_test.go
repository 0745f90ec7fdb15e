package embed

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
)

func TestStartWaitsForPreviousNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := NewTestConfig(t.TempDir())
		previous := ready(t, start(t, cfg))
		core, logs := observer.New(zap.WarnLevel)
		cfg.Logger = zap.New(core)
		go func() {
			synctest.Wait()
			if logs.FilterMessageSnippet("waiting for the data directory").Len() != 1 {
				t.Errorf("the start does not say at once what it waits for: %v", logs.All())
			}
			time.Sleep(30 * time.Second)
			_, err := previous.Client().Put(t.Context(), "k", "v")
			if err := errors.Join(err, previous.Close()); err != nil {
				t.Error(err)
			}
		}()
		next := must.Get(Start(t.Context(), cfg))(t)
		defer next.Close()
		if r := must.Get(next.Client().Get(t.Context(), "k"))(t); r.Count != 1 {
			t.Error("the last write of the previous node is missing")
		}
	})
}

// etcd locks the data file, but not the directory.
func TestStartWaitsForDataFile(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the data file has another kind of lock")
	}
	synctest.Test(t, func(t *testing.T) {
		cfg := NewTestConfig(t.TempDir())
		must.OK(t, ready(t, start(t, cfg)).Close())
		lock := must.Get(vfs.LockToRead(datadir.Dir{Root: cfg.Dir}.Data()))(t)
		time.AfterFunc(30*time.Second, func() { _ = lock.Close() })
		must.OK(t, must.Get(Start(t.Context(), cfg))(t).Close())
	})
}

func TestWaitForDirectoryEnds(t *testing.T) {
	for name, c := range map[string]struct {
		timeout, want time.Duration
	}{
		"with the context": {time.Second, time.Second},
		"at the limit":     {time.Hour, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := NewTestConfig(t.TempDir())
				ready(t, start(t, cfg))
				cfg.ListenClientURLs = []string{"https://127.0.0.1:0"}
				cfg.ClientTLS.Auto = true
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				begin := time.Now()
				_, err := Start(ctx, cfg)
				if !errors.Is(err, vfs.ErrLocked) || !strings.Contains(err.Error(), cfg.Dir) || time.Since(begin) != c.want {
					t.Errorf("after %v: %v", time.Since(begin), err)
				}
				if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
					t.Errorf("%v lacks the error of the context", err)
				}
				if _, err := os.Stat(filepath.Join(cfg.Dir, layout.Fixtures)); !errors.Is(err, os.ErrNotExist) {
					t.Errorf("the waiting node has generated a certificate in the directory of the running one: %v", err)
				}
			})
		})
	}
}

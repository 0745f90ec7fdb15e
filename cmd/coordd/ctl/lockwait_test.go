package ctl

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/cmd/coordd/top"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestLockExitCodes(t *testing.T) {
	testenv.SkipLong(t)
	tl := newTool(t)
	begun, _, _ := tl.background(1, "lock", "--ttl=600", "taken")
	<-begun
	tl.expect("locks taken/", 0, "holder")
	ran := filepath.Join(tl.dir, "ran")
	for _, c := range []struct {
		args string
		code int
		text string
	}{
		{"--try|taken|touch|" + ran, 75, "others hold the lock \"taken\": `coordd locks taken/` shows them"},
		{"--timeout=0|taken|touch|" + ran, 75, "others hold"},
		{"taken|--timeout=50ms|touch|" + ran, 75, "others hold"},
		{"--try|--delay=1h|--exit-codes=100|taken", 100, "others hold"},
		{"--timeout=1ns|free|true", 0, ""},
		{"--try|free|false", 1, ""},
		{"--try|--limit=2|free|sh|-c|exit 6", 6, ""},
		{"--try|free|sh|-c|kill -KILL $$", 137, "signal"},
		{"--try|free|/no/such/program", 77, "cannot run"},
		{"--try|--endpoints=down:1|--command-timeout=50ms|free|true", 77, "deadline exceeded"},
		{"--try|--timeout=1s|free", cli.ExitArguments, "only one"},
		{"--timeout=-1s|free", cli.ExitArguments, "negative"},
		{"--exit-codes=124|free", cli.ExitArguments, "from 1 to 123"},
	} {
		_, errOut, code := tl.run(t.Context(), "", strings.Split("lock|--command-timeout=1m|"+c.args, "|")...)
		if code != c.code || !strings.Contains(errOut, c.text) {
			t.Errorf("%s: exit %d, %s", c.args, code, errOut)
		}
	}
	if _, err := os.Stat(ran); err == nil {
		t.Error("a command has run without the lock")
	}
	tl.wait("taken/", 1) // no waiter is left

	begun, _, end := tl.background(1, "lock", "--exit-codes=100", "m", "sh", "-c", "echo begun; sleep 60")
	<-begun
	_, err := tl.node.Client().Delete(t.Context(), "m/", client.WithPrefix())
	must.OK(t, err)
	if _, errOut, code := end(); code != 101 || !strings.Contains(errOut, "session expired") {
		t.Errorf("a lost lock: exit %d, %s", code, errOut)
	}
}

func TestLockTimeout(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1")
		ctx, c := l.t.Context(), l.nodes["m1"].Client()
		s, err := concurrency.NewSession(ctx, c)
		must.OK(l.t, err)
		must.OK(l.t, concurrency.NewMutex(s, "m").Lock(ctx))
		begin := time.Now()
		l.want("lock --timeout 1m m", 75, "others hold")
		if waited := time.Since(begin); waited < time.Minute || waited > time.Minute+time.Second {
			l.t.Errorf("it has waited for %v", waited)
		}
		// The limit ends with the wait: the next holder has the lock until it loses it.
		time.AfterFunc(30*time.Second, func() { _ = s.Close() })
		time.AfterFunc(2*time.Minute, func() { _, _ = c.Delete(ctx, "m/", client.WithPrefix()) })
		l.want("lock --timeout 1m m", 76, "m/", "the key was deleted")
	})
}

// top counts each waiter once, whether it waits in a call or with a watch.
func TestTopCountsWaiters(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		ctx := l.t.Context()
		// A failed Lock deletes its key, so it must return before the members stop.
		var locking sync.WaitGroup
		defer locking.Wait()
		for _, n := range l.nodes {
			s, err := concurrency.NewSession(ctx, n.Client())
			must.OK(l.t, err)
			defer s.Close()
			for _, m := range []locker{
				concurrency.NewMutex(s, "plain"), concurrency.NewRWMutex(s, "readers").Reader(),
				concurrency.NewSemaphore(s, "two", 2, concurrency.WithLockDelay(time.Second)),
			} {
				locking.Go(func() { _ = m.Lock(ctx) }) // ends with the session
			}
		}
		l.wait(time.Second)
		var f top.Frame
		must.OK(l.t, json.Unmarshal([]byte(l.want("top -w json", 0)), &f))
		var got []string
		for _, r := range f.Locks {
			got = append(got, fmt.Sprintf("%s %d %d", r.Name, r.Queue.Holding, r.Waiting))
		}
		if want := []string{"plain 1 2", "two 2 1", "readers 3 0"}; !slices.Equal(got, want) {
			l.t.Errorf("the locks with their numbers of holders and waiters are %q", got)
		}
	})
}

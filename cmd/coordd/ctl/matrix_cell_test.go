package ctl_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
)

const (
	// moment is enough for all that needs no timer, because computing takes no virtual time.
	moment = 50 * time.Millisecond
	// cellTimeout ends a cell that hangs.
	cellTimeout = 5 * time.Minute
)

// cell is one feature on one path. It is a testing.TB with its own failures and cleanups. Only the goroutine of the
// feature may fail it.
type cell struct {
	testing.TB
	*site
	ctx   context.Context
	login string         // the user of c, and of commands
	c     *client.Client // on the path

	refusal  string // a part of the error that the cell still has to get
	failures []error
	cleanups []func()
}

// runCell runs a feature, and returns its failures.
func runCell(t testing.TB, s *site, f feature) error {
	ctx, cancel := context.WithTimeout(t.Context(), cellTimeout)
	defer cancel()
	x := &cell{TB: t, site: s, ctx: ctx, login: s.user}
	survive(func() {
		p := s.path
		if f.archived {
			p.archive = t.TempDir()
		}
		if f.ownSite || f.archived {
			x.site = startSite(x, p)
		}
		x.guardNeighbors(f)
		x.c = x.connect(x, x.login, nil)
		x.refusal = f.refusal(s.path)
		f.run(x)
	})
	if x.refusal != "" {
		x.Errorf("it is listed as unsupported, but got no error with %q", x.refusal)
	}
	if ctx.Err() != nil {
		x.Errorf("it has not ended within %v", cellTimeout)
	}
	x.refusal = ""
	for _, cleanup := range slices.Backward(x.cleanups) {
		survive(cleanup)
	}
	return errors.Join(x.failures...)
}

// survive runs a function that may call runtime.Goexit.
func survive(f func()) {
	var wg sync.WaitGroup
	wg.Go(f)
	wg.Wait()
}

func (x *cell) Cleanup(f func()) { x.cleanups = append(x.cleanups, f) }

var matrixLine = regexp.MustCompile(`matrix_\w+\.go:\d+`)

func (x *cell) Errorf(format string, args ...any) {
	lines := matrixLine.FindAllString(string(debug.Stack()), -1)
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "matrix_cell_") })
	x.failures = append(x.failures, fmt.Errorf("%v %s", lines, fmt.Sprintf(format, args...)))
}

func (x *cell) Fatalf(format string, args ...any) {
	x.Errorf(format, args...)
	runtime.Goexit()
}

// Fatal gets the errors of calls from package must. The expected refusal ends the cell without a failure.
func (x *cell) Fatal(args ...any) {
	text := fmt.Sprint(args...)
	if x.refusal == "" || !strings.Contains(text, x.refusal) {
		x.Fatalf("%s", text)
	}
	x.refusal = ""
	runtime.Goexit()
}

// guardNeighbors fails the cell at its end if a key that is not its own has changed. Then it clears the site.
func (x *cell) guardNeighbors(f feature) {
	ctx := x.Context()
	own := []string{x.full("app/")}
	if f.alsoWrites != "" {
		own = append(own, x.full(f.alsoWrites))
	}
	changes := x.outside.Watch(ctx, "", client.WithPrefix(), client.WithRev(x.revision()+1))
	x.Cleanup(func() {
		defer changes.Close()
		for _, l := range must.Get(x.outside.Leases(ctx))(x).Leases {
			if _, err := x.outside.Revoke(ctx, client.LeaseID(l.ID)); !errors.Is(err, errs.ErrLeaseNotFound) {
				must.OK(x, err)
			}
		}
		for _, prefix := range own {
			must.Get(x.outside.Delete(ctx, prefix, client.WithPrefix()))(x)
		}
		last := must.Get(x.outside.Put(ctx, "-end", ""))(x).Header.Revision
		for seen := int64(0); seen < last; {
			for _, e := range must.Get(changes.Next(ctx))(x).Events {
				seen = e.Kv.ModRevision
				contains := func(prefix string) bool { return strings.HasPrefix(string(e.Kv.Key), prefix) }
				if seen != last && !slices.ContainsFunc(own, contains) {
					x.Errorf("%v of %q, which is not below %q", e.Type, e.Kv.Key, own)
				}
			}
		}
		must.Get(x.outside.Compact(ctx, last))(x)
	})
}

// full returns the name under which the cluster stores a key of the path.
func (x *cell) full(key string) string { return x.prefix() + key }

func (x *cell) revision() int64 {
	return must.Get(x.outside.Get(x.ctx, "any"))(x).Header.Revision
}

// seed writes pairs such as "app/a=1 app/b=2" from outside, and returns the last revision.
func (x *cell) seed(list string) (revision int64) {
	for pair := range strings.FieldsSeq(list) {
		key, value, _ := strings.Cut(pair, "=")
		revision = must.Get(x.outside.Put(x.ctx, x.full(key), value))(x).Header.Revision
	}
	return revision
}

// stored returns the pairs below a prefix, as read from outside.
func (x *cell) stored(prefix string) []*kvpb.KeyValue {
	return must.Get(x.outside.Get(x.ctx, x.full(prefix), client.WithPrefix()))(x).Kvs
}

// wantStored checks from outside that there are exactly these pairs below a prefix.
func (x *cell) wantStored(prefix, list string) {
	var want []string
	for pair := range strings.FieldsSeq(list) {
		want = append(want, x.full(pair))
	}
	equal(x, pairs(x.stored(prefix)...), strings.Join(want, " "))
}

// pairs formats pairs as seed takes them.
func pairs(kvs ...*kvpb.KeyValue) string {
	var list []string
	for _, kv := range kvs {
		list = append(list, fmt.Sprintf("%s=%s", kv.GetKey(), kv.GetValue()))
	}
	return strings.Join(list, " ")
}

func equal[T comparable](x *cell, got, want T) {
	if got != want {
		x.Fatalf("got %#v, want %#v", got, want)
	}
}

func (x *cell) wantError(got, want error) {
	if !errors.Is(got, want) {
		x.Fatalf("got the error %v, want %v", got, want)
	}
}

// errorOf returns the error of a call.
func errorOf[T any](_ T, err error) error { return err }

// wantText checks that a text or an error contains all parts.
func (x *cell) wantText(got any, parts ...string) {
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			x.Fatalf("want %q in: %v", part, got)
		}
	}
}

// elapse lets virtual time pass, and waits for all that is due. It panics in real time.
func elapse(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// briefly returns the context for a call that is meant to time out.
func (x *cell) briefly() context.Context {
	ctx, cancel := context.WithTimeout(x.ctx, moment)
	x.Cleanup(cancel)
	return ctx
}

// guest is the user and the role of addGuest.
const guest = "guest"

// addGuest adds a user who may use only some prefixes, until the end of the cell.
func (x *cell) addGuest(prefixes ...string) {
	admin := x.outside.Users()
	must.Get(admin.Add(x.ctx, guest, password))(x)
	must.Get(admin.AddRole(x.ctx, guest))(x)
	x.Cleanup(func() {
		must.Get(admin.Delete(x.Context(), guest))(x)
		must.Get(admin.DeleteRole(x.Context(), guest))(x)
	})
	must.Get(admin.GrantRole(x.ctx, guest, guest))(x)
	for _, prefix := range prefixes {
		must.Get(admin.Grant(x.ctx, guest, client.PermitReadWrite, x.full(prefix), client.WithPrefix()))(x)
	}
}

// restrict continues the cell as a user who may use only some prefixes.
func (x *cell) restrict(prefixes ...string) {
	x.addGuest(prefixes...)
	if x.user == tenant {
		must.Get(x.outside.Users().IsolateLeases(x.ctx, guest, 100))(x)
	} else {
		must.Get(x.outside.Users().Enable(x.ctx))(x)
		x.Cleanup(func() { must.Get(x.outside.Users().Disable(x.Context()))(x) })
	}
	x.login = guest
	x.c = x.connect(x, guest, nil)
}

// fillQuota makes the cluster refuse all puts below a prefix, until the end of the cell.
func (x *cell) fillQuota(prefix string) {
	must.Get(x.outside.SetQuota(x.ctx, x.full(prefix), client.QuotaLimits{Bytes: 1}))(x)
	x.Cleanup(func() { must.Get(x.outside.DeleteQuota(x.Context(), x.full(prefix)))(x) })
}

// task is a call in the background.
type task struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// spawn starts a call that must block, and returns when it does. The call ends with the cell at the latest.
func (x *cell) spawn(call func(context.Context) error) *task {
	ctx, cancel := context.WithCancel(x.ctx)
	k := &task{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(k.done)
		k.err = call(ctx)
	}()
	x.Cleanup(func() { _ = k.stop() })
	elapse(moment)
	select {
	case <-k.done:
		must.OK(x, k.err)
		x.Fatalf("the call has not blocked")
	default:
	}
	return k
}

func (k *task) wait() error {
	<-k.done
	return k.err
}

func (k *task) stop() error {
	k.cancel()
	return k.wait()
}

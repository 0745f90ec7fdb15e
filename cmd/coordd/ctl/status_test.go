package ctl

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/cmd/coordd/top"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/proxy"
)

// Status follows a cluster from healthy to unavailable, with a password, and always answers within two seconds.
func TestStatus(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		l.lead("m2")
		l.want("user add root:secret", 0)
		l.want("user add reader:other", 0)
		l.want("auth enable", 0)
		l.want("status", 1, "authentication is enabled")
		l.want("status --user root:wrong", 1, "authentication failed")
		l.want("doctor --user reader:other", 0, "that needs the role root")
		l.want("top --user reader:other", 1, "permission denied")
		status := func(flags string, code int, parts ...string) {
			l.t.Helper()
			begin := time.Now()
			if l.want("status --user reader:other "+flags, code, parts...); time.Since(begin) > 2*time.Second {
				l.t.Errorf("took %v", time.Since(begin))
			}
		}
		status("", 0, "is healthy. m2 leads", "Tolerates: 1 more failure", "May restart: m1, m2, m3 (one", "m3 voter works 0")

		l.sever("m1", "m3", true) // without m2, the other two have no quorum
		l.settle()
		status("--endpoints m2:2379", 2, "is degraded", "Tolerates: 0 more", "May restart: m1, m3 (one")
		status("", 2, "m3 voter not reached by m1")
		l.sever("m1", "m3", false)

		l.stop("m3")
		l.settle()
		status("--endpoints m3:2379,m1:2379", 2, "m3 voter does not answer", "2 of 3 work", "May restart: m3 Alarms")
		l.stop("m2")
		l.settle()
		status("", 1, "is unavailable: m1 sees no leader", "m1 voter has no leader -",
			"0 of 3 work", "Answering: 1 of 3 voters; a quorum needs 2")
		status("-w json", 1, `"condition":"unavailable"`, `"tolerated_failures":0`)
		status("--endpoints m3:2379", 1, "connection refused")
	})
}

// Status and doctor name a failed link and the move that it has caused. Afterwards, the move is only information.
func TestStatusSickLink(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		l.lead("m1")
		l.sever("m1", "m2", true)
		l.settle()
		const move = "ago from m1 to m3, because m1 and m2 did not reach each other"
		l.want("status --endpoints m1:2379,m2:2379", 2, "m3 leads", "m2 cannot reach it", move, "May restart: m1, m2 (one")
		l.findings(allEndpoints, "member-unreachable")
		l.sever("m1", "m2", false)
		l.settle()
		l.want("status", 0, "Leader moved:", move)
		l.want("doctor", 0, "ADVICE: leader-moved", move)
	})
}

// A member that has not become ready delays connections for up to 1.5 s, see TestAdmissionTime of package embed. Status
// answers within two seconds also if another member is frozen then.
func TestStatusAfterSlowConnection(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		l.lead("m2")
		for _, c := range []struct{ delay, least, most time.Duration }{
			{0, time.Second, time.Second},
			{time.Second, 1500 * time.Millisecond, 2 * time.Second},
			{1500 * time.Millisecond, 1800 * time.Millisecond, 2 * time.Second},
			{1900 * time.Millisecond, 2 * time.Second, 3 * time.Second}, // too late, but no error
		} {
			l.admit["m1:2379"] = c.delay
			l.throttle("m1", "m3", time.Hour)
			begin := time.Now()
			l.want("status", 2, "m2 leads", "m3 voter does not answer")
			if took := time.Since(begin); took < c.least || took > c.most {
				l.t.Errorf("took %v with a connection after %v", took, c.delay)
			}
			l.throttle("m1", "m3", 0)
			l.settle()
		}
	})
}

// proxy starts a grpc-proxy for m1 to m3 at the address proxy:2379.
func (l *lab) proxy(namespace string) (stop func()) {
	p, err := proxy.New(proxy.Config{
		Endpoints: []string{"m1:2379", "m2:2379", "m3:2379"}, Client: []client.Option{client.WithDialer(l.dialClient)}, Namespace: namespace,
	})
	must.OK(l.t, err)
	ln, err := l.network.Listen("proxy:2379")
	must.OK(l.t, err)
	served := make(chan error, 1)
	go func() { served <- p.Serve(ln) }()
	return func() {
		p.Close(l.t.Context())
		must.OK(l.t, <-served)
	}
}

// A proxy lists only itself as a member. Names work nevertheless, unless it has a namespace.
func TestMemberNamesThroughProxy(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3", "db1")
		l.lead("m1")
		l.env["COORDD_ENDPOINTS"] = "proxy:2379"
		func() {
			defer l.proxy("app/")()
			l.want("status", 1, "a proxy with a namespace")
			l.want("top", 1, "a proxy with a namespace")
			l.want("member remove m3", 128, "the name of a member")
		}()
		defer l.proxy("")()
		if out := l.want("member list", 0); strings.Contains(out, "db1") {
			l.t.Errorf("the proxy lists the members: %s", out)
		}
		l.want("member update m3 --peer-urls http://m3:2380", 0, fmt.Sprintf("%x", l.nodes["m3"].ID()))
		l.want("member remove m4", 128, "the name of a member")
		l.want("member remove db1", 0, fmt.Sprintf("%x", l.nodes["db1"].ID()))
		l.settle()
		l.want("status", 0, "3 of 3 work")
	})
}

// A proxy sends each call to another member. Top counts each member once nevertheless.
func TestTopThroughProxy(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		defer l.proxy("")()
		var writers sync.WaitGroup
		ctx, stop := context.WithCancel(l.t.Context())
		defer writers.Wait()
		defer stop()
		for name, n := range l.nodes {
			writers.Go(func() {
				for pause := 250 * time.Millisecond; clock.Sleep(ctx, pause) == nil; pause = 500 * time.Millisecond {
					_, _ = n.Client().Get(ctx, name+"/key") // top counts errors, too
				}
			})
		}
		for range 3 {
			var f top.Frame
			must.OK(l.t, json.Unmarshal([]byte(l.want("top --endpoints proxy:2379 -w json", 0)), &f))
			// The proxy reads this key at its start and every five seconds, which may fall into a measurement.
			f.Prefixes = slices.DeleteFunc(f.Prefixes, func(r top.Rate) bool { return r.Name == "health" })
			if want := []top.Rate{{Name: "m1/", PerSecond: 2}, {Name: "m2/", PerSecond: 2}, {Name: "m3/", PerSecond: 2}}; !slices.Equal(f.Prefixes, want) {
				l.t.Errorf("the frame is %+v", f)
			}
		}
	})
}

func TestMemberNames(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "db1", "m3") // db1 is a hexadecimal number
		l.want("move-leader db1 --endpoints m1:2379,db1:2379,m3:2379", 0)
		l.want("member update m3 --peer-urls http://m3:2380", 0)
		l.want("member remove m4", 128, "the name of a member")
		l.want("member remove db2", 1, "member not found")
		l.want("status", 0, "db1 leads")
		l.want("member remove db1", 0)
		l.settle()
		l.want("status", 0, "2 of 2 work", "no member, or writes stop")
	})
}

// Top adds up the calls at all members. Names cannot control the terminal.
func TestTop(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		ctx, c2, c3 := l.t.Context(), l.nodes["m2"].Client(), l.nodes["m3"].Client()
		done := make(chan struct{})
		go func() {
			defer close(done)
			l.wait(time.Second)
			for range 20 {
				l.want("put app/config/a/b v --endpoints m2:2379", 0)
				_, err := c3.Put(ctx, "app/config/\x1b[2J", "v")
				must.OK(l.t, err)
			}
			_, err := c2.Get(ctx, "\x1b[2J")
			must.OK(l.t, err)
			s, err := concurrency.NewSession(ctx, c2)
			must.OK(l.t, err)
			must.OK(l.t, concurrency.NewMutex(s, "jobs/nightly").Lock(ctx))
			must.OK(l.t, s.Close())
		}()
		w, err := services.NewWatchClient(l.nodes["m1"].Conn()).Watch(ctx)
		must.OK(l.t, err)
		create := &rpcpb.WatchCreateRequest{Key: []byte("app/"), RangeEnd: []byte("app0")}
		must.OK(l.t, w.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}))
		go func() {
			for err := error(nil); err == nil; {
				_, err = w.Recv()
			}
		}()
		var f top.Frame
		must.OK(l.t, json.Unmarshal([]byte(l.want("top --interval 10s -w json", 0)), &f))
		<-done
		for _, c := range []struct {
			list []top.Rate
			want top.Rate
		}{
			{f.Prefixes, top.Rate{Name: "app/config/", PerSecond: 4}}, {f.Prefixes, top.Rate{Name: `"\x1b[2J"`, PerSecond: 0.1}},
			{f.Watches, top.Rate{Name: "app/", PerSecond: 4}}, {f.Locks, top.Rate{Name: "jobs/nightly", PerSecond: 0.1}},
		} {
			if !slices.Contains(c.list, c.want) {
				l.t.Errorf("%v is not in %v", c.want, c.list)
			}
		}
		if m := f.Methods[0]; m.Name != "Put" || m.PerSecond != 4 || m.Errors != 0 {
			l.t.Errorf("the methods are %v", f.Methods)
		}
		l.stop("m3")
		l.want("top", 0, "m3: does not answer", "PREFIX")
		l.want("top --interval 1m", 128, "--interval must be")
	})
}

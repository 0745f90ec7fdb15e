package founding

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/member"
)

const replicaURL = "http://replica:2380"

// A lone founder hears a replica, which is then stopped for an hour.
func TestCallerIsRemembered(t *testing.T) {
	peerInfo := func(cluster uint64) *peerpb.FoundResponse {
		return &peerpb.FoundResponse{Member: &peerpb.FoundingMember{Id: 5, PeerUrls: []string{replicaURL}}, ClusterId: cluster, LeaderUrls: []string{replicaURL}}
	}
	for name, c := range map[string]struct {
		returns *peerpb.FoundResponse
		founds  bool
	}{"recovered": {peerInfo(8), false}, "wiped": {peerInfo(0), true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var answer atomic.Pointer[peerpb.FoundResponse]
				answer.Store(peerInfo(7))
				called := time.Now().Add(3 * time.Second) // after the first round
				f, err := New(Config{
					PeerURLs: []string{"http://a:2380"}, Join: []string{"a:2380"}, Expect: 1, FS: simfs.NewMem(), Dir: "/",
					Ask: func(context.Context, ask.Address, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
						if a := answer.Load(); a != nil {
							return a, nil
						}
						return nil, errors.New("connection refused")
					},
					AskToJoin: func(context.Context, string, *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
						t.Error("the member asks to join a caller")
						return nil, errors.New("refused")
					},
					LastCaller: func() ([]string, time.Time) {
						if time.Now().Before(called) {
							return nil, time.Time{}
						}
						return []string{replicaURL}, called
					},
					Pause: time.Second, Timeout: 2 * time.Second, Logger: zap.NewNop(),
				})
				if err != nil {
					t.Fatal(err)
				}
				results := make(chan *Result, 1)
				go func() {
					r, _ := f.Run(t.Context())
					results <- r
				}()
				time.Sleep(time.Minute)
				answer.Store(nil)
				time.Sleep(time.Hour)
				if len(results) > 0 {
					t.Fatalf("the member has not waited: %+v", <-results)
				}
				answer.Store(c.returns)
				if !c.founds {
					if _, err := f.Found(t.Context(), &peerpb.FoundRequest{CallerUrls: []string{replicaURL}}); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(time.Minute)
				if founded := len(results) > 0 && (<-results).Founder; founded != c.founds {
					t.Errorf("the member has founded a cluster: %t", founded)
				}
			})
		})
	}
}

func TestWhichCallersHoldFoundersBack(t *testing.T) {
	for name, c := range map[string]struct {
		founders []string
		served   []string
		awaits   bool
		holds    bool
	}{
		"one reused address":       {founders: []string{"c", "d", "e"}, served: []string{"a", "b", "c"}},
		"the caller has no leader": {founders: []string{"c", "d", "e"}, holds: true},
		"most founders are listed": {founders: []string{"c", "d", "e"}, served: []string{"a", "b", "c", "d", "f"}, holds: true},
		"half of them are listed":  {founders: []string{"c", "d"}, served: []string{"a", "b", "c"}, holds: true},
		"lone founder":             {founders: []string{"c"}, served: []string{"a", "b", "c"}, holds: true},
		"the same by another name": {founders: []string{"c"}, served: []string{"a", "b", "c.example"}, holds: true},
		"a rebuilt cluster waits":  {founders: []string{"c", "d", "e"}, served: []string{"a"}, awaits: true, holds: true},
	} {
		var founders []candidate
		for i, url := range c.founders {
			founders = append(founders, candidate{ID: member.ID(1 + i), PeerURLs: []string{url}})
		}
		f := &founder{state: state{ID: 1}, callers: map[string]caller{"a": {awaits: c.awaits, had: answer{Cluster: 7, Served: c.served}}}}
		if why := f.survivor(founders); strings.Contains(why, "coordd member remove") != c.holds {
			t.Errorf("%s: got %q, want to wait: %t", name, why, c.holds)
		}
	}
}

func TestCallersAreBounded(t *testing.T) {
	f := &Formation{founder: &founder{callers: map[string]caller{}}}
	for i := range 2 * maxCallers {
		f.called([]string{fmt.Sprint("m", i)}, false)
	}
	if n := len(f.askCallers()); n != maxCallers {
		t.Errorf("%d callers are asked", n)
	}
	f.called([]string{"m0", "late"}, true)
	if got := f.founder.callers; !got["m0"].awaits || got["late"].awaits {
		t.Errorf("at the bound, only a known caller counts: got %v", got)
	}
	f.founder.hearCaller("m1", answer{}, nil)
	f.called([]string{"late"}, true)
	if got := f.founder.callers; !got["late"].awaits {
		t.Errorf("a caller without data has not made room: got %v", got)
	}
}

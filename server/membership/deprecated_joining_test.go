package membership

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
)

// TestJudge checks each rule, in the order in which they decide.
func TestJudge(t *testing.T) {
	j := &Joining{Name: "m", DataDir: "d", ID: 1}
	for name, tc := range map[string]struct {
		others       []standing
		done, barred bool
	}{
		"nobody answers":                          {others: []standing{silent, silent}},
		"two of three are new":                    {others: []standing{alike, silent}, done: true},
		"two of five are new":                     {others: []standing{alike, silent, silent, silent}},
		"three of five are new":                   {others: []standing{alike, alike, silent, silent}, done: true},
		"one has data, a majority is new":         {others: []standing{unsure, alike}},
		"one of five has data, all else is new":   {others: []standing{unsure, alike, alike, alike}},
		"a leader says so, one has data":          {others: []standing{unsure, unknown}, done: true},
		"one knows it, the others are new":        {others: []standing{alike, known}, done: true, barred: true},
		"one knows it, another's leader does not": {others: []standing{unknown, known}, done: true, barred: true},
		"one is of another cluster, one is new":   {others: []standing{alike, foreign}, done: true, barred: true},
		"a leader says so, one is of another":     {others: []standing{unknown, foreign}, done: true},
	} {
		var opinions []opinion
		for _, s := range tc.others {
			opinions = append(opinions, opinion{of: &member.Member{}, standing: s, why: "says so"})
		}
		if done, err := j.judge(opinions); done != tc.done || (err != nil) != tc.barred {
			t.Errorf("%s: decided %v, %v", name, done, err)
		}
	}
}

// A member whose id was made for its directory waits for nobody. But an old copy of the directory must not
// take part.
func TestJudgeOwnID(t *testing.T) {
	j := &Joining{Name: "m", DataDir: "d", ID: 1, OwnID: true}
	for s, barred := range map[standing]bool{silent: false, unsure: false, foreign: false, known: true} {
		if done, err := j.judge([]opinion{{of: &member.Member{}, standing: s}}); !done || (err != nil) != barred {
			t.Errorf("%d: decided %v, %v", s, done, err)
		}
	}
}

// A member that lags behind does not know a member that was added just before. Only a confirmed list
// proves that a member was removed.
func TestAskMemberThatLags(t *testing.T) {
	old, self := &rpcpb.Member{ID: 2, Name: "old"}, &rpcpb.Member{ID: 1}
	for name, x := range map[string]struct {
		lists [2][]*rpcpb.Member // before and after the confirmation; nil = it is not confirmed
		want  standing
	}{
		"the addition is confirmed": {[2][]*rpcpb.Member{{old}, {old, self}}, unknown},
		"the removal is confirmed":  {[2][]*rpcpb.Member{{old, self}, {old}}, known},
		"nothing is confirmed":      {[2][]*rpcpb.Member{{old}, nil}, unsure},
		"it has taken part":         {[2][]*rpcpb.Member{{old, {ID: 1, Name: "m"}}, nil}, known},
	} {
		j := &Joining{ID: 1, ClusterID: 9, Peers: answers(func(r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
			list := x.lists[0]
			if r.Confirmed {
				list = x.lists[1]
			}
			if list == nil {
				return nil, errors.New("no leader")
			}
			return &peerpb.InfoResponse{ClusterId: 9, MemberId: 2, Members: list}, nil
		})}
		if got := j.ask(t.Context(), &member.Member{ID: 2}); got.standing != x.want {
			t.Errorf("%s: got %d (%s), want %d", name, got.standing, got.why, x.want)
		}
	}
}

// A member that has lost its files learns that from the members that call it, also if all others in its configuration
// were replaced. Callers without data do not change what a majority is.
func TestAskCallers(t *testing.T) {
	for name, x := range map[string]struct {
		caller *peerpb.InfoResponse // nil = it does not answer
		listed bool                 // a listed member without data answers
		err    string
	}{
		"it has data":                  {&peerpb.InfoResponse{ClusterId: 9, MemberId: 4, Members: []*rpcpb.Member{{ID: 1, Name: "m"}}}, false, "already been bootstrapped"},
		"it does not answer":           {nil, true, ""},
		"it is new, like a listed one": {&peerpb.InfoResponse{ClusterId: 9, MemberId: 4, Blank: true, Members: []*rpcpb.Member{{ID: 1}}}, true, ""},
	} {
		j := &Joining{
			ID: 1, ClusterID: 9, Name: "m", Members: []*member.Member{{ID: 1}, {ID: 2}, {ID: 3}}, ElectionTimeout: time.Second,
			Callers: func() map[uint64][]string { return map[uint64][]string{2: {"http://b:1"}, 4: {"http://d:1"}} },
			Peers: neighbours(func(to uint64) (*peerpb.InfoResponse, error) {
				switch {
				case to == 4 && x.caller != nil:
					return x.caller, nil
				case to == 2 && x.listed:
					return &peerpb.InfoResponse{ClusterId: 9, MemberId: 2, Blank: true, Members: []*rpcpb.Member{{ID: 1}}}, nil
				}
				return nil, errors.New("no route")
			}),
		}
		if err := j.Wait(t.Context()); (err == nil) != (x.err == "") || err != nil && !strings.Contains(err.Error(), x.err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// neighbours is an Informants that calls itself.
type neighbours func(to uint64) (*peerpb.InfoResponse, error)

func (f neighbours) Info(_ context.Context, to uint64, _ *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	return f(to)
}

// answers is an Informants that calls itself.
type answers func(r *peerpb.InfoRequest) (*peerpb.InfoResponse, error)

func (a answers) Info(_ context.Context, _ uint64, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	return a(r)
}

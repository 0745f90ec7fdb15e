package membership

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
)

// A new member finds its cluster by any listed member, also if the operator adds it only later. It gets
// an error that contains the reason.
func TestJoin(t *testing.T) {
	answer := func(cluster, index uint64, members ...*rpcpb.Member) *peerpb.InfoResponse {
		return &peerpb.InfoResponse{ClusterId: cluster, AppliedIndex: index, Members: members}
	}
	m := func(id uint64, name string, urls ...string) *rpcpb.Member {
		return &rpcpb.Member{ID: id, Name: name, PeerURLs: urls}
	}
	old, self := m(1, "m1", "http://a:1"), m(7, "", "http://new:1")
	for name, x := range map[string]struct {
		answers map[string]*peerpb.InfoResponse
		added   time.Duration // until http://b:1 answers with self
		silent  time.Duration // until nobody answers any more
		err     string
	}{
		"one answers":              {answers: map[string]*peerpb.InfoResponse{"http://b:1": answer(9, 5, old, self)}},
		"one lags behind":          {answers: map[string]*peerpb.InfoResponse{"http://a:1": answer(9, 4, old), "http://b:1": answer(9, 5, old, self)}},
		"added later":              {answers: map[string]*peerpb.InfoResponse{"http://a:1": answer(9, 4, old)}, added: 2 * time.Second},
		"nobody answers":           {err: "http://a:1 does not answer"},
		"not added":                {answers: map[string]*peerpb.InfoResponse{"http://a:1": answer(9, 4, old)}, err: "add it first"},
		"not added, then silence":  {answers: map[string]*peerpb.InfoResponse{"http://a:1": answer(9, 4, old)}, silent: 2 * time.Second, err: "add it first"},
		"two clusters":             {answers: map[string]*peerpb.InfoResponse{"http://a:1": answer(9, 4, old), "http://b:1": answer(8, 4, self)}, err: "different clusters, 9 and 8"},
		"added with other URLs":    {answers: map[string]*peerpb.InfoResponse{"http://a:1": answer(9, 4, m(7, "", "http://new:1", "http://new:2"))}, err: "must be the same"},
		"has taken part before":    {answers: map[string]*peerpb.InfoResponse{"http://a:1": answer(9, 4, m(7, "new", "http://new:1"))}, err: "its data is missing"},
		"its name is taken":        {answers: map[string]*peerpb.InfoResponse{"http://a:1": answer(9, 4, m(1, "new", "http://a:1"), self)}, err: "`coordd member remove 1`"},
		"the others are not known": {answers: map[string]*peerpb.InfoResponse{"alone": nil}, err: "lists no other member"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begin := time.Now()
				j := &Join{Name: "new", PeerURLs: []string{"http://new:1"}, Timeout: 7 * time.Second, Pause: time.Second, Logger: zap.NewNop(),
					Configured: []member.Member{{PeerURLs: []string{"http://a:1"}}, {PeerURLs: []string{"http://b:1"}}, {PeerURLs: []string{"http://new:1"}}},
					Info: func(_ context.Context, url string) (*peerpb.InfoResponse, error) {
						if url == "http://b:1" && x.added > 0 && time.Since(begin) >= x.added {
							return answer(9, 6, old, self), nil
						}
						if x.silent > 0 && time.Since(begin) >= x.silent {
							return nil, context.DeadlineExceeded
						}
						if r := x.answers[url]; r != nil {
							return r, nil
						}
						return nil, errors.New("refused")
					}}
				if _, alone := x.answers["alone"]; alone {
					j.Configured = j.Configured[2:]
				}
				c, err := j.Find(t.Context())
				if x.err != "" {
					if err == nil || !strings.Contains(err.Error(), x.err) {
						t.Errorf("got %v, want %q", err, x.err)
					}
					return
				}
				if err != nil || c.ID != 9 || c.Self != 7 || len(c.Members) != 2 {
					t.Errorf("got %+v, %v", c, err)
				}
			})
		})
	}
}

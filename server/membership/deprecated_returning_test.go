package membership

import (
	"context"
	"errors"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
)

// TestReturningCheck checks which answers of a configured member stop a member that returns, and
// when it warns that it runs alone.
func TestReturningCheck(t *testing.T) {
	const own, other = "http://own:1", "http://other:1"
	claims := []*rpcpb.Member{{PeerURLs: []string{other}}, {PeerURLs: []string{own}}}
	for name, x := range map[string]struct {
		members int // in the cluster of this member
		info    *peerpb.InfoResponse
		err     error
		refused bool
		warns   bool
	}{
		"another cluster in its place": {members: 1, info: &peerpb.InfoResponse{ClusterId: 2, Members: claims}, refused: true, warns: true},
		"a cluster without this one":   {members: 1, info: &peerpb.InfoResponse{ClusterId: 2, Members: claims[:1]}, warns: true},
		"a member without data":        {members: 1, info: &peerpb.InfoResponse{ClusterId: 2, Members: claims, Blank: true}, warns: true},
		"its own cluster":              {members: 1, info: &peerpb.InfoResponse{ClusterId: 1, Members: claims}, warns: true},
		"no answer":                    {members: 1, err: errors.New("no answer"), warns: true},
		"a known member":               {members: 2, err: errors.New("must not be asked")},
	} {
		t.Run(name, func(t *testing.T) {
			log, logs := observer.New(zap.WarnLevel)
			r := &Returning{
				Name: "own", ClusterID: 1, DataDir: "dir", URLs: []string{own}, Logger: zap.New(log),
				Members:    []*member.Member{{PeerURLs: []string{own}}, {PeerURLs: []string{other}}}[:x.members],
				Configured: []member.Member{{Name: "own", PeerURLs: []string{own}}, {Name: "other", PeerURLs: []string{other}}},
				Info: func(_ context.Context, url string) (*peerpb.InfoResponse, error) {
					if url != other || x.members > 1 {
						t.Errorf("asked %s", url)
					}
					return x.info, x.err
				},
			}
			r.WarnIfAlone()
			err := r.Check(t.Context())
			if (err != nil) != x.refused || x.refused && !strings.Contains(err.Error(), other) {
				t.Errorf("the result is %v", err)
			}
			if warned := logs.FilterField(zap.Strings("others", []string{"other"})).Len(); (warned == 1) != x.warns {
				t.Errorf("%d warnings", warned)
			}
		})
	}
}

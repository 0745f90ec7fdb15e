package membership

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

// cluster implements Log and Peers. The next fail requests return an error.
type cluster struct {
	set      *member.Set
	fail     int
	requests int
	urls     map[uint64][]string
	active   []uint64
}

func (c *cluster) Propose(_ context.Context, r *requestpb.InternalRaftRequest) (any, error) {
	if err := c.LinearizableWait(context.Background()); err != nil {
		return nil, err
	}
	if a := r.ClusterMemberAttrSet; a != nil {
		return nil, c.set.SetAttributes(member.ID(a.Member_ID), a.MemberAttributes.Name, a.MemberAttributes.ClientUrls)
	}
	if d := r.DowngradeInfoSet; d != nil {
		c.set.SetDowngrade(member.Downgrade{Enabled: d.Enabled, TargetVersion: d.Ver})
		return nil, nil
	}
	c.set.SetVersion(r.ClusterVersionSet.Ver)
	return nil, nil
}

func (c *cluster) FirstRevision() int64 { return 1 << 20 }

func (c *cluster) LinearizableWait(context.Context) error {
	c.requests++
	if c.fail > 0 {
		c.fail--
		return errors.New("no leader")
	}
	return nil
}

func (c *cluster) SetMembers(urls map[uint64][]string) error { c.urls = urls; return nil }

func (c *cluster) ActiveSince(id uint64) (since time.Time) {
	if slices.Contains(c.active, id) {
		since = time.Unix(1, 0)
	}
	return since
}

// newMembership returns the Membership of member 1. The cluster has the voters 1, 2, 3 and the
// learner 4.
func newMembership(t *testing.T) (*Membership, *cluster) {
	t.Helper()
	b, err := backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	set, err := member.Open(b)
	if err != nil {
		t.Fatal(err)
	}
	for id := member.ID(1); id <= 4; id++ {
		m := member.Member{ID: id, PeerURLs: []string{"http://" + id.String()}, IsLearner: id == 4}
		if _, err := set.ApplyChange(member.NewAdd(member.Request{}, m, 1)); err != nil {
			t.Fatal(err)
		}
	}
	c := &cluster{set: set}
	return New(Options{
		ID: 1, Name: "m1", ClientURLs: []string{"http://b", "http://a"}, Version: "3.7.0",
		State: func() *member.Set { return set }, Begun: make(chan struct{}), Log: c, Peers: c,
		Timeout: time.Second, Pause: time.Second, Logger: zap.NewNop(),
	}), c
}

func TestPublish(t *testing.T) {
	m, c := newMembership(t)
	synctest.Test(t, func(t *testing.T) {
		begun := make(chan struct{})
		m.Begun, m.ready = begun, make(chan struct{})
		c.fail = 3
		go m.Publish(t.Context())
		synctest.Wait()
		if c.requests > 0 {
			t.Error("a member with an empty log was published")
		}
		close(begun)
		<-m.Ready()
		if me := m.Get(1); me.Name != "m1" || !slices.Equal(sorted(me.ClientURLs), sorted(m.ClientURLs)) || c.set.Version() != "3.7.0" {
			t.Errorf("published: %+v, version %q", me, c.set.Version())
		}
		if c.requests != 5 {
			t.Errorf("%d requests, 3 of which failed, want 5", c.requests)
		}
		// After a restart only the contact with the cluster is checked. When the member is ready, the entry with the
		// version must be in its data file. That is so after a wait that begins when the version is known.
		m.ready = make(chan struct{})
		_ = m.Publish(t.Context())
		if c.requests != 7 {
			t.Errorf("%d requests to publish again, want 2", c.requests-5)
		}
	})
}

func TestPeers(t *testing.T) {
	m, c := newMembership(t)
	m.UpdatePeers()
	if ids := slices.Sorted(maps.Keys(c.urls)); !slices.Equal(ids, []uint64{2, 3, 4}) || c.urls[2][0] != "http://2" {
		t.Errorf("the peers are %v", c.urls)
	}
	for _, tc := range []struct {
		active []uint64
		want   bool
	}{{nil, false}, {[]uint64{4}, false}, {[]uint64{3}, true}, {[]uint64{2, 3, 4}, true}} {
		if c.active = tc.active; m.QuorumConnected() != tc.want {
			t.Errorf("with connections to %v: %t, want %t", tc.active, !tc.want, tc.want)
		}
	}
	c.fail = 1
	if _, err := m.List(t.Context(), true); err == nil {
		t.Error("a linearizable list needs the cluster")
	}
	if list, err := m.List(t.Context(), false); err != nil || len(list) != 4 || !list[3].IsLearner || m.IsLearner() {
		t.Errorf("%v, %v", list, err)
	}
}

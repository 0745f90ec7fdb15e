package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/recovery/etcddata"
	"github.com/coordd/coordd/tests/cluster"
)

// A random history that is only in etcd's WAL has the same outcome after an import and a takeover.
func TestRandomWAL(t *testing.T) {
	testenv.SkipLong(t)
	eachRelease(t, func(t *testing.T, r release) {
		h, e := newHistory(t, r, 0), r.member(t, "e1")
		e.Restart(t)
		kill := holdDataFile(t, e)
		enableAuth(t, e)
		h.c, h.alarms = dial(t, e), r.version != "3.5" // it ignores permissions during an alarm
		h.steps(800)
		if h.accepted < 100 || h.refused < 100 {
			t.Errorf("etcd has accepted %d requests and refused %d", h.accepted, h.refused)
		}
		want := contentsOf(t, e, h.compacted, 0)
		kill()
		want.check(t, created(t, "import", "--from", e.Dir))
		e.Use(cluster.Program(t))
		e.Restart(t)
		want.check(t, e)
	})
}

// A cluster of etcd changes its keys, leases, rights and members, and is killed while clients write.
func TestRandomCluster(t *testing.T) {
	testenv.SkipLong(t)
	eachRelease(t, func(t *testing.T, r release) {
		h := newHistory(t, r, 1)
		r.flags = append(r.flags, "--snapshot-count="+h.one("30", "10000"))
		g := &growing{history: h, release: r, batch: "--backend-batch-interval=" + h.one("100ms", "1h")}
		first := r.member(t, "e1", g.batch)
		first.Restart(t)
		enableAuth(t, first)
		h.c, g.Members = dial(t, first), []*cluster.Member{first}
		w := startWriters(t, h.c)
		changes := []func(){g.addVoter, g.addVoter, g.addAndRemove, g.changeURL}
		h.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
		for _, change := range changes {
			h.steps(h.IntN(80))
			change()
		}
		members := g.list()
		if s := must.Get(dial(t, g.Members[2]).Status(h.root(), &pb.StatusRequest{}))(t); h.IntN(2) == 0 && s.Leader != s.Header.MemberId {
			g.Members[2].Kill() // its data become stale
		}
		h.steps(h.IntN(80))
		want := contentsOf(t, first, h.compacted, 0)
		time.Sleep(time.Duration(h.IntN(150)) * time.Millisecond)
		g.Kill()
		w.stop()

		checkMembers(t, first, members)
		if out := run(t, "import", "--from", first.Dir, "--data-dir", t.TempDir()); !strings.Contains(out, "2 of 3 members") {
			t.Errorf("the import of one directory prints %q", out)
		}
		m := created(t, "import", "--from", g.Members[2].Dir+","+g.Members[h.IntN(2)].Dir)
		want.check(t, m)
		w.check(t, m)

		for _, m := range g.Members {
			m.Use(cluster.Program(t))
		}
		g.Start(t)
		for _, m := range g.Members {
			want.check(t, m)
			w.check(t, m)
		}
		h.c = dial(t, first)
		if diff := cmp.Diff(describeMembers(members), describeMembers(g.list())); diff != "" {
			t.Errorf("members before (-) and after (+) the takeover:\n%s", diff)
		}
	})
}

// growing is a cluster of etcd whose members change.
type growing struct {
	*history
	cluster.Cluster
	release release
	batch   string // a flag for etcd
}

func (g *growing) list() *pb.MemberListResponse {
	return must.Get(g.c.MemberList(g.root(), &pb.MemberListRequest{Linearizable: true}))(g.t)
}

// change repeats a change of members until one member accepts it. Only the leader promotes, and Raft drops a
// change that follows another one too closely.
func (g *growing) change(call func(ctx context.Context, c caller) error) {
	var callers []caller
	for _, m := range g.Members {
		callers = append(callers, dial(g.t, m))
	}
	cluster.Eventually(g.t, limit, func() (err error) {
		for _, c := range callers {
			if err = call(g.root(), c); err == nil {
				break
			}
		}
		return err
	})
}

func (g *growing) addLearner(m *cluster.Member) (id uint64) {
	g.change(func(ctx context.Context, c caller) error {
		r, err := c.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{m.PeerURL}, IsLearner: true})
		id = r.GetMember().GetID()
		return err
	})
	g.steps(1 + g.IntN(10))
	return id
}

func (g *growing) addVoter() {
	m := g.release.member(g.t, fmt.Sprint("e", g.Size()+1))
	initial := "--initial-cluster=" + m.Name + "=" + m.PeerURL
	for _, other := range g.list().Members {
		initial += "," + other.Name + "=" + other.PeerURLs[0]
	}
	id := g.addLearner(m)
	for _, other := range g.Members { // each must know the new member before it is asked
		must.Get(dial(g.t, other).MemberList(g.root(), &pb.MemberListRequest{Linearizable: true}))(g.t)
	}
	m.Use(testenv.Etcd(g.t, g.version, "etcd"), initial, "--initial-cluster-state=existing", g.batch)
	m.Restart(g.t)
	g.change(func(ctx context.Context, c caller) error {
		_, err := c.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
		return err
	})
	g.Members = append(g.Members, m)
}

func (g *growing) addAndRemove() {
	id := g.addLearner(g.release.member(g.t, "never"))
	g.change(func(ctx context.Context, c caller) error {
		_, err := c.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: id})
		return err
	})
}

func (g *growing) changeURL() {
	m, id := g.Members[0], g.list().Header.MemberId
	m.Advertised = strings.Replace(m.PeerURL, "127.0.0.1", "localhost", 1)
	g.change(func(ctx context.Context, c caller) error {
		_, err := c.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: id, PeerURLs: []string{m.Advertised}})
		return err
	})
}

func describeMembers(list *pb.MemberListResponse) (all []string) {
	for _, m := range list.Members {
		all = append(all, fmt.Sprint(list.Header.ClusterId, m.ID, m.Name, m.PeerURLs, m.ClientURLs, m.IsLearner))
	}
	slices.Sort(all)
	return all
}

// checkMembers fails the test unless these members are found in the files of a stopped member of etcd.
func checkMembers(t *testing.T, m *cluster.Member, want *pb.MemberListResponse) {
	t.Helper()
	e := must.Get(etcddata.OpenEtcd(datadir.Dir{Root: m.Dir}))(t)
	defer e.Close()
	got := &pb.MemberListResponse{Header: &pb.ResponseHeader{ClusterId: uint64(e.Cluster)}}
	for _, m := range e.Members {
		got.Members = append(got.Members, &pb.Member{ID: uint64(m.ID), Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, IsLearner: m.IsLearner})
	}
	if diff := cmp.Diff(describeMembers(want), describeMembers(got)); diff != "" || len(e.Warnings) > 0 {
		t.Errorf("warnings %q; members of etcd (-) and in its files (+):\n%s", e.Warnings, diff)
	}
}

// writers write keys of their own beside a history.
type writers struct {
	stop     func()
	outcomes sync.Map // the revision of each acknowledged key, and 0 for each refused one
}

func startWriters(t *testing.T, c caller) *writers {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	w := &writers{stop: func() { cancel(); wg.Wait() }}
	t.Cleanup(w.stop)
	for writer := range 2 {
		wg.Go(func() {
			for i, token := 0, ctx; ctx.Err() == nil; i++ {
				key := fmt.Sprintf("w%d/%d", writer, i)
				r, err := c.Put(token, &pb.PutRequest{Key: []byte(key)})
				if err == nil || errors.Is(err, rpctypes.ErrGRPCAuthOldRevision) || errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
					w.outcomes.Store(key, r.GetHeader().GetRevision())
				}
				if err != nil {
					token = c.as(ctx, "root", "secret")
				}
				time.Sleep(5 * time.Millisecond) // leaves processor time to the history
			}
		})
	}
	return w
}

func (w *writers) check(t *testing.T, m *cluster.Member) {
	t.Helper()
	c, got := dial(t, m), map[string]int64{}
	for _, kv := range must.Get(c.Range(c.as(t.Context(), "root", "secret"), &pb.RangeRequest{Key: []byte("w"), RangeEnd: []byte("x")}))(t).Kvs {
		got[string(kv.Key)] = kv.ModRevision
	}
	if len(got) == 0 {
		t.Errorf("%s has no key of the writers", m.Name)
	}
	for key, want := range w.outcomes.Range {
		if got[key.(string)] != want {
			t.Fatalf("%s has key %s at revision %d, want %d", m.Name, key, got[key.(string)], want)
		}
	}
}

package takeover

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

func eachVersion(t *testing.T, test func(t *testing.T, version string)) {
	t.Parallel()
	for _, version := range testenv.EtcdVersions() {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			test(t, version)
		})
	}
}

// state describes what must stay.
func (s *site) state(c *clientv3.Client) string {
	keys := must.Get(c.Get(s.ctx, "", clientv3.WithPrefix()))(s.t)
	return fmt.Sprintln(keys.Header.ClusterId, keys.Header.MemberId, keys.Header.Revision, keys.Kvs,
		must.Get(c.Get(s.ctx, "k", clientv3.WithRev(2)))(s.t).Kvs, must.Get(c.Leases(s.ctx))(s.t).Leases,
		must.Get(c.MemberList(s.ctx))(s.t).Members, must.Get(c.UserList(s.ctx))(s.t).Users, must.Get(c.AuthStatus(s.ctx))(s.t).Enabled)
}

func TestAlone(t *testing.T) {
	eachVersion(t, func(t *testing.T, version string) {
		s := newSite(t, version, 1, nil)
		m := s.Members[0]
		s.run(s.etcd, m)
		c := s.client(m)
		events := c.Watch(s.ctx, "k", clientv3.WithRev(1))
		s.put(m, "1")
		s.put(m, "2")
		before := s.state(c)
		early := cluster.NewMember(t, m.Name)
		early.Use(s.coordd, "--data-dir", m.Dir)
		must.OK(t, early.Start())
		s.logs(early, "waiting for the data directory")
		early.Stop()
		if _, err := os.Stat(filepath.Join(m.Dir, "member", "wal", "0000000000000000-0000000000000000.wal")); err != nil {
			t.Fatalf("a start beside the running etcd has changed its files: %v", err)
		}
		s.run(s.coordd, m)
		if after := s.state(c); after != before {
			t.Fatalf("before: %safter:  %s", before, after)
		}
		s.put(m, "3")
		seen := ""
		for r := range events {
			for _, e := range r.Events {
				seen += fmt.Sprintf("%s@%d ", e.Kv.Value, e.Kv.ModRevision)
			}
			if strings.Contains(seen, "3@") {
				break
			}
		}
		if seen != "1@2 2@3 3@4 " {
			t.Fatalf("the watch has seen %q", seen)
		}
		s.etcdFails(m)
		s.ends(true, "belongs to coordd", s.coordd, "abort-takeover", "--data-dir", m.Dir, "--force")
		s.ends(false, "", s.coordd, "check", "data", m.Dir)
		must.OK(t, os.RemoveAll(filepath.Join(m.Dir, "member/snap/etcd")))
		must.OK(t, os.RemoveAll(filepath.Join(m.Dir, "member/wal/etcd")))
		s.run(s.coordd, m)
		s.want("3", m)
	})
}

// The cluster has mutual TLS, users, WALs in other directories, a learner, and a voter that lags.
func TestCluster(t *testing.T) {
	eachVersion(t, func(t *testing.T, version string) {
		ca := testcert.New(t)
		pair := ca.Issue(t.TempDir(), "member", "127.0.0.1")
		secure := func(m *cluster.Member) []string {
			m.PeerURL, m.ClientURL = strings.Replace(m.PeerURL, "http", "https", 1), strings.Replace(m.ClientURL, "http", "https", 1)
			args := []string{"--wal-dir", m.Dir + "-wal", "--bcrypt-cost=4", "--snapshot-count=5"}
			for _, p := range []string{"--", "--peer-"} {
				args = append(args, p+"cert-file", pair.CertFile, p+"key-file", pair.KeyFile, p+"trusted-ca-file", ca.File, p+"client-cert-auth")
			}
			return args
		}
		s := newSite(t, version, 3, secure)
		s.config.TLS = must.Get(transport.TLSInfo{CertFile: pair.CertFile, KeyFile: pair.KeyFile, TrustedCAFile: ca.File}.ClientConfig())(t)
		s.run(s.etcd, s.Members...)
		first, m, learner := s.Members[0], s.Members[1], cluster.NewMember(t, "m4")
		s.args[learner] = secure(learner)
		all := append(slices.Clone(s.Members), learner)
		s.args[learner] = append(s.args[learner], "--initial-cluster-state=existing", "--initial-cluster", initial(all...))
		c := s.client(m)
		id := must.Get(c.MemberAddAsLearner(s.ctx, []string{learner.PeerURL}))(t).Member.ID
		s.put(m, "1")
		s.want("1", s.Members...)
		s.run(s.etcd, learner)

		s.launch(s.coordd, first)
		s.logs(first, "still runs etcd")
		s.put(m, "2")
		must.Get(c.Put(s.ctx, "leased", "", clientv3.WithLease(must.Get(c.Grant(s.ctx, 600))(t).ID)))(t)
		must.Get(c.UserAdd(s.ctx, "root", "secret"))(t)
		must.Get(c.RoleAdd(s.ctx, "root"))(t)
		must.Get(c.UserGrantRole(s.ctx, "root", "root"))(t)
		must.Get(c.AuthEnable(s.ctx))(t)
		s.config.Username, s.config.Password = "root", "secret"
		c = s.client(m)
		before, term := s.state(c), must.Get(c.Get(s.ctx, "k"))(t).Header.RaftTerm

		s.run(s.coordd, all[1:]...)
		if after := s.state(c); after != before {
			t.Fatalf("before: %safter:  %s", before, after)
		}
		if now := must.Get(c.Get(s.ctx, "k"))(t).Header.RaftTerm; now <= term {
			t.Fatalf("term %d follows term %d", now, term)
		}
		cluster.Eventually(t, limit, func() error {
			_, err := c.MemberPromote(s.ctx, id)
			return err
		})
		cluster.Eventually(t, limit, func() error { // it refuses logins until it has applied its promotion
			st, err := c.Status(s.ctx, learner.ClientURL)
			if err == nil && st.IsLearner {
				return fmt.Errorf("%s is still a learner", learner.Name)
			}
			return err
		})
		s.want("2", all...)
		s.etcdFails(m)
		s.etcdFails(m, "--wal-dir=")
		s.run(s.coordd, all...)
		s.put(m, "3")
		s.want("3", all...)
	})
}

func TestLostVoter(t *testing.T) {
	t.Parallel()
	for _, returns := range []string{"with its data", "empty", "after its removal"} {
		t.Run(returns, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "3.6", 3, nil)
			m, lost := s.Members[0], s.Members[2]
			s.run(s.etcd, s.Members...)
			s.put(m, "1")
			id := must.Get(s.client(lost).Get(s.ctx, "k"))(t).Header.MemberId
			s.Kill()
			s.args[m] = []string{"--takeover-without", lost.Name}
			s.run(s.coordd, s.Members[:2]...)
			s.want("1", m)
			s.put(m, "2")
			switch returns {
			case "after its removal":
				must.Get(s.client(m).MemberRemove(s.ctx, id))(t)
				must.Get(s.client(s.Members[1]).Get(s.ctx, "k"))(t) // now both know it
				s.ends(true, "was removed", s.coordd, lost.Args()...)
				return
			case "empty":
				must.OK(t, os.RemoveAll(lost.Dir))
			default:
				s.launch(s.etcd, lost)
				s.logs(m, "the peer is etcd")
			}
			s.run(s.coordd, lost)
			m.Stop()
			s.put(lost, "3")
			s.want("3", s.Members[1:]...)
		})
	}
}

// Members are killed at random moments until all serve. They live longer each time.
func TestKills(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	r := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	s := newSite(t, "3.7", 3, nil)
	s.run(s.etcd, s.Members...)
	value := strings.Repeat("x", 1<<20)
	for range 5 {
		s.put(s.Members[0], value)
	}
	s.put(s.Members[0], "last")
	s.launch(s.coordd, s.Members...)
	for life := 30 * time.Millisecond; s.Members[0].WaitReady(0) != nil && life < time.Second; life += life / 8 {
		time.Sleep(time.Duration(r.Int64N(int64(life))))
		s.launch(s.coordd, s.Members[r.IntN(3)])
	}
	s.want("last", s.Members...)
	s.SameHash(t, limit)
}

// Two members are restored and used, and the third keeps its old, longer log.
func TestTwoHistories(t *testing.T) {
	t.Parallel()
	s := newSite(t, "3.6", 3, nil)
	m, old, file := s.Members[0], s.Members[2], filepath.Join(t.TempDir(), "snapshot")
	s.run(s.etcd, s.Members...)
	s.ends(false, "", testenv.Etcd(t, "3.6", "etcdctl"), "snapshot", "save", file, "--endpoints", m.ClientURL)
	for range 20 {
		s.put(old, "old")
	}
	s.Kill()
	for _, m := range s.Members[:2] {
		m.Dir += "-restored"
		s.ends(false, "", testenv.Etcd(t, "3.6", "etcdutl"), "snapshot", "restore", file, "--data-dir", m.Dir, "--name", m.Name,
			"--initial-cluster", initial(s.Members...), "--initial-advertise-peer-urls", m.PeerURL)
	}
	s.run(s.etcd, s.Members[:2]...)
	s.put(m, "first")
	s.put(m, "new")
	s.launch(s.coordd, s.Members...)
	s.logs(m, "different histories")
	old.Kill()
	s.args[m] = []string{"--takeover-without", old.Name}
	s.run(s.coordd, m)
	s.want("new", s.Members[:2]...)
}

func TestForceNewCluster(t *testing.T) {
	t.Parallel()
	s := newSite(t, "3.6", 2, nil)
	m := s.Members[0]
	s.run(s.etcd, s.Members...)
	s.put(m, "1")
	s.args[m] = []string{"--force-new-cluster"}
	s.launch(s.coordd, m)
	s.logs(m, "another member runs")
	must.Get(m.Wait(limit))(t)
	s.Members[1].Kill()
	s.run(s.coordd, m)
	s.want("1", m)
	s.put(m, "2")
	// Clients in Lua round longer revisions.
	status := cluster.Run(t, limit, "get", "k", "-w", "fields", "--endpoints", m.ClientURL).Stdout
	if !regexp.MustCompile(`"Revision" : \d{13,14}\n`).MatchString(status) {
		t.Errorf("want a raised revision of at most 14 digits, got\n%s", status)
	}
}

func TestAbort(t *testing.T) {
	eachVersion(t, func(t *testing.T, version string) {
		s := newSite(t, version, 1, nil)
		m := s.Members[0]
		s.run(s.etcd, m)
		s.put(m, "1")
		m.Kill()
		s.ends(false, "Nothing to abort", s.coordd, "abort-takeover", "--data-dir", m.Dir)
		must.OK(t, os.Mkdir(filepath.Join(m.Dir, "member/takeover.tmp"), 0o700)) // so the step after the conversion fails
		s.ends(true, "abort-takeover", s.coordd, m.Args()...)
		s.etcdFails(m)
		s.ends(false, "Aborted", "env", "ETCD_DATA_DIR="+m.Dir, s.coordd, "abort-takeover")
		s.run(s.etcd, m)
		s.want("1", m)
		s.put(m, "2")
		s.run(s.coordd, m)
		s.want("2", m)
	})
}

// etcdutl restores a snapshot of etcd, and later one of coordd, with the same ids.
func TestRestoredByEtcdutl(t *testing.T) {
	eachVersion(t, func(t *testing.T, version string) {
		s := newSite(t, version, 3, nil)
		m, file := s.Members[0], filepath.Join(t.TempDir(), "snapshot")
		save := func(value string) {
			s.put(m, value)
			s.ends(false, "", testenv.Etcd(t, version, "etcdctl"), "snapshot", "save", file, "--endpoints", m.ClientURL)
			s.put(m, "after the snapshot")
		}
		restore := func(members ...*cluster.Member) {
			for _, m := range members {
				m.Kill()
				must.OK(t, os.RemoveAll(m.Dir))
				s.ends(false, "", testenv.Etcd(t, version, "etcdutl"), "snapshot", "restore", file, "--data-dir", m.Dir, "--name", m.Name,
					"--initial-cluster", initial(s.Members...), "--initial-advertise-peer-urls", m.PeerURL, "--bump-revision=1000", "--mark-compacted")
			}
		}
		s.run(s.etcd, s.Members...)
		save("1")
		restore(s.Members...)
		s.run(s.coordd, s.Members...)
		s.want("1", s.Members...)
		save("2")
		restore(m)
		s.launch(s.coordd, m)
		s.logs(m, "restore it there, too")
		restore(s.Members[1:]...)
		s.run(s.coordd, s.Members[1:]...)
		s.want("2", s.Members...)
		if rev := s.SameHash(t, limit); rev < 2003 || rev > 2100 {
			t.Fatalf("revision %d after two writes and two bumps by 1000", rev)
		}
		s.Kill()
		s.ends(false, "", s.coordd, "check", "data", m.Dir)
	})
}

// Members whose --data-dir is wrong must not found an empty cluster beside one that has etcd's data.
func TestEmptyMajority(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	s := newSite(t, "3.7", 3, nil)
	m := s.Members[0]
	s.run(s.etcd, s.Members...)
	s.put(m, "1")
	for _, other := range s.Members[1:] {
		s.args[other] = []string{"--data-dir", t.TempDir()}
		s.launch(s.coordd, other)
	}
	for _, other := range s.Members[1:] {
		s.logs(other, "has data of etcd")
	}
	m.Kill()
	if s.Members[1].WaitReady(3*time.Second) == nil {
		t.Fatal("an empty cluster serves")
	}
	s.launch(s.coordd, m)
	s.logs(m, "runs without etcd's data")
	for path, want := range map[string]string{"/readyz": "waits until all voters answer", "/livez": "ok"} {
		resp := must.Get(http.Get(m.ClientURL + path))(t)
		text := string(must.Get(io.ReadAll(resp.Body))(t))
		must.OK(t, resp.Body.Close())
		if !strings.Contains(text, want) || (resp.StatusCode == http.StatusOK) != (want == "ok") {
			t.Errorf("%s: %s %s", path, resp.Status, text)
		}
	}
	clear(s.args)
	s.run(s.coordd, s.Members[1:]...)
	s.want("1", s.Members...)
}

var megabytes = flag.Int("mb", 100, "size of the values of BenchmarkFirstWrite, in MB")

// BenchmarkFirstWrite measures the time from the start of three members on etcd's data until the first write.
func BenchmarkFirstWrite(b *testing.B) {
	for range b.N {
		b.StopTimer()
		s := newSite(b, "3.6", 3, nil)
		s.ctx = b.Context() // etcd needs minutes to take in a gigabyte
		m := s.Members[0]
		s.run(s.etcd, s.Members...)
		c, value := s.client(m), strings.Repeat("x", 1000)
		for i := range 10 * *megabytes {
			var puts []clientv3.Op
			for j := range 100 {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("/registry/%d/%d", i, j), value))
			}
			must.Get(c.Txn(s.ctx).Then(puts...).Commit())(b)
		}
		s.Kill()
		b.StartTimer()
		begin := time.Now()
		s.run(s.coordd, s.Members...)
		s.put(m, "1")
		b.StopTimer()
		allowed := 5 * time.Second * time.Duration(max(*megabytes, 100)) / 100
		if took := time.Since(begin); took > allowed {
			b.Errorf("the first write came after %v, want at most %v", took, allowed)
		}
		s.Kill()
	}
}

package recovery

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testlong"
	"github.com/coordd/coordd/tests/cluster"
)

// TestRecover loses the disks of two of three members. One command turns the last one into a cluster,
// which has everything that was acknowledged, and continues at a higher revision.
func TestRecover(t *testing.T) {
	c := cluster.New(t, 3)
	client := c.Etcd(t)
	var last int64
	for i := range 200 {
		last = must.Get(client.Put(t.Context(), fmt.Sprintf("k%03d", i), "v"))(t).Header.Revision
	}
	lease := must.Get(client.Grant(t.Context(), 1000))(t).ID
	last = must.Get(client.Put(t.Context(), "leased", "v", clientv3.WithLease(lease)))(t).Header.Revision
	survivor := c.Members[0]
	cluster.Eventually(t, limit, func() error { // everything that the survivor had is tested, so it must have all
		st, err := client.Status(t.Context(), survivor.ClientURL)
		if err == nil && st.Header.Revision < last {
			err = fmt.Errorf("the survivor is at revision %d of %d", st.Header.Revision, last)
		}
		return err
	})

	refused(t, []string{"in use", "stop the member that runs there"}, "recover", "--data-dir", survivor.Dir)
	survivor.Kill()
	refused(t, []string{"can have a quorum again", "m2 at", "m3 at", "--force"}, "recover", "--data-dir", survivor.Dir)
	c.Kill()
	refused(t, []string{"can have a quorum again", "m1 in", "m2 in"}, "recover", "--data-dir", survivor.Dir, "--from", c.Members[1].Dir)
	for _, m := range c.Members[1:] {
		if err := os.RemoveAll(m.Dir); err != nil {
			t.Fatal(err)
		}
	}

	begin := time.Now()
	t.Log(run(t, "recover", "--data-dir", survivor.Dir))
	survivor.Restart(t)
	one := connect(t, survivor.ClientURL)
	got := must.Get(one.Get(t.Context(), "k", clientv3.WithPrefix()))(t)
	t.Logf("recovered after %v", time.Since(begin))
	if got.Count != 200 || got.Header.Revision <= last {
		t.Errorf("%d keys at revision %d, want 200 after %d", got.Count, got.Header.Revision, last)
	}
	if ttl := must.Get(one.TimeToLive(t.Context(), lease, clientv3.WithAttachedKeys()))(t); len(ttl.Keys) != 1 || ttl.GrantedTTL != 1000 {
		t.Errorf("the lease is %+v", ttl)
	}
	if members := must.Get(one.MemberList(t.Context()))(t).Members; len(members) != 1 {
		t.Errorf("members %v", members)
	}
	must.Get(one.Put(t.Context(), "k", "after the recovery"))(t)
	if _, err := os.Stat(filepath.Join(survivor.Dir, "member.old", "snap", "db")); err != nil {
		t.Error(err)
	}

	// Another member joins the new cluster with an empty directory.
	second := cluster.NewMember(t, "m2", "--initial-cluster-state", "existing")
	second.Launch = func(cmd *exec.Cmd) (func(), error) {
		cmd.Args = append(cmd.Args, "--initial-cluster", "m1="+survivor.PeerURL+",m2="+second.PeerURL)
		return func() {}, nil
	}
	run(t, "member", "add", "m2", "--peer-urls", second.PeerURL, "--endpoints", survivor.ClientURL)
	second.Restart(t)
	cluster.Eventually(t, limit, func() error {
		got, err := connect(t, second.ClientURL).Get(t.Context(), "k", clientv3.WithPrefix(), clientv3.WithSerializable())
		if err == nil && got.Count != 201 {
			err = fmt.Errorf("the new member has %d of 201 keys", got.Count)
		}
		return err
	})
}

// TestRecoverOtherDirectories names directories that do not fit together.
func TestRecoverOtherDirectories(t *testing.T) {
	testlong.Skip(t)
	a, b := cluster.New(t, 1), cluster.New(t, 1)
	must.Get(a.Etcd(t).Put(t.Context(), "k", "a"))(t)
	dirs := []string{a.Members[0].Dir, b.Members[0].Dir}
	a.Kill()
	b.Kill()
	refused(t, []string{"belongs to cluster", dirs[0], dirs[1]}, "recover", "--data-dir", dirs[0], "--from", dirs[1])
	refused(t, []string{"can have a quorum again"}, "recover", "--data-dir", dirs[0])
	refused(t, []string{"there is no member in", "--from-wal-dir"}, "recover", "--data-dir", t.TempDir())
	a.Members[0].Restart(t) // nothing has changed
}

// TestRecoverCopy makes a cluster at another address from the files that an earlier recovery has kept.
func TestRecoverCopy(t *testing.T) {
	testlong.Skip(t)
	old, m := cluster.New(t, 1).Members[0], cluster.NewMember(t, "m1")
	must.Get(connect(t, old.ClientURL).Put(t.Context(), "k", "v"))(t)
	old.Kill()
	run(t, "recover", "--data-dir", old.Dir, "--force")
	out := run(t, "recover", "--from", filepath.Join(old.Dir, "member.old"), "--data-dir", m.Dir, "--initial-advertise-peer-urls", m.PeerURL, "--force")
	if !strings.Contains(out, "--data-dir "+m.Dir+" --initial-advertise-peer-urls "+m.PeerURL) || !strings.Contains(out, "separate copy") {
		t.Errorf("the output is %q", out)
	}
	m.Restart(t)
	if got := must.Get(connect(t, m.ClientURL).Get(t.Context(), "k"))(t); got.Count != 1 {
		t.Error("the key is missing")
	}
}

package ctl

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/internal/test/testport"
)

// These tests produce the findings about wrong data and about data directories, and remove them by their advice.

func compacting(c *embed.Config) { c.AutoCompactionRetention = "1h" }

// diverge gives a stopped member a write that the others lack, like a program error. Its checksums remain right.
func (l *lab) diverge(name string) { l.divergeTo(name, "wrong") }

func (l *lab) divergeTo(name, value string) {
	l.t.Helper()
	m, err := apply.Open(datadir.Dir{Root: l.path(name)}.Data(), apply.Options{})
	must.OK(l.t, err)
	txn := m.KV.Begin()
	txn.Put([]byte("k"), []byte(value), 0)
	txn.End()
	m.Publish()
	must.OK(l.t, m.Commit(true))
	must.OK(l.t, m.Close())
}

// damage changes the values of lab.write in a file.
func (l *lab) damage(path string) {
	l.t.Helper()
	data, err := os.ReadFile(path)
	must.OK(l.t, err)
	must.OK(l.t, os.WriteFile(path, bytes.ReplaceAll(data, []byte("vvvvvvvv"), []byte("vvvvwvvv")), 0o600))
}

// writeUntil writes until the output of doctor names a check.
func (l *lab) writeUntil(check string) {
	l.t.Helper()
	var out string
	for range 300 {
		_, _ = l.run("put other v") // fails after an alarm
		if out, _ = l.run("doctor"); strings.Contains(out, check) {
			return
		}
		l.wait(100 * time.Millisecond)
	}
	l.t.Fatalf("no finding %s: %s", check, out)
}

// A member with wrong data repairs them without a command, also if it was stopped in between.
func TestDoctorRepair(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = compacting
		l.found("m1", "m2", "m3")
		l.lead("m1")
		l.want("put k right", 0)
		l.wait(3 * time.Second)
		l.stop("m3")
		l.diverge("m3")
		l.start("m3")
		l.writeUntil("member-repairs")
		l.findings("", "member-repairs")
		l.stop("m3")
		l.findings("--data-dir "+l.path("m3"), "data-differ")
		l.start("m3")
		l.settle()
		l.findings(allEndpoints)
		l.want("get k --consistency s --endpoints m3:2379", 0, "right")
		l.stop("m3")
		l.findings("--data-dir " + l.path("m3"))
	})
}

// Two members differ while the third is down. The operator starts it, or removes the wrong one.
func TestDoctorDataDiffer(t *testing.T) {
	testenv.SkipLong(t)
	differ := func(l *lab, members ...string) {
		l.flags = compacting
		l.found(members...)
		l.lead("m1")
		l.want("put k right", 0)
		l.wait(3 * time.Second)
		l.stop(members[1:]...)
		l.diverge("m2")
		l.start("m2", members...)
		l.settle()
		l.writeUntil("data-differ")
	}
	t.Run("start", func(t *testing.T) {
		inLab(t, func(l *lab) {
			differ(l, "m1", "m2", "m3")
			l.findings("", "member-down", "data-differ")
			l.start("m3")
			l.settle()
			l.settle()
			l.findings(allEndpoints)
			l.want("get k --endpoints m2:2379", 0, "right")
		})
	})
	t.Run("remove", func(t *testing.T) {
		inLab(t, func(l *lab) {
			differ(l, "m1", "m2")
			f := l.findings("", "data-differ")[0]
			l.follow(f, "hashkv")
			l.follow(f, "snapshot save")
			l.follow(f, "member remove", "WRONG_MEMBER", "m2")
			l.settle()
			l.follow(f, "alarm disarm")
			l.stop("m2")
			l.rejoin("m2", "m1")
			l.findings("", "even-voters")
			l.want("put other v", 0)
			l.want("get k --endpoints m2:2379", 0, "right")
		})
	})
}

// One voter is right, two agree on a wrong value, and one has another. Removing the single one first would let the pair win.
func TestDoctorOrdersRemovals(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		members := []string{"m1", "m2", "m3", "m4"}
		l.flags = func(c *embed.Config) {
			compacting(c)
			c.CorruptCheckTime = 3 * time.Second
		}
		l.found(members...)
		l.stop(members...)
		for i, value := range []string{"right", "other", "wrong", "wrong"} {
			l.divergeTo(members[i], value)
		}
		l.found(members...)
		l.writeUntil("data-differ")
		f := l.findings("", "data-differ")[0]
		for command := range strings.SplitSeq(l.advised(f, `of m1 are right[^:]*: ([^}]*)`), " && ") {
			l.want(command, 0)
			l.settle()
		}
		l.follow(f, "alarm disarm")
		l.want("get k", 0, "right")
	})
}

// The only member has damaged data, so a backup replaces them.
func TestDoctorDamage(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = compacting
		l.found("m1")
		l.write(1, 2000, time.Second)
		l.want("snapshot save "+l.path("backup.db"), 0)
		l.stop("m1")
		l.damage(datadir.Dir{Root: l.path("m1")}.Data())
		l.found("m1")
		l.wait(2 * time.Minute)
		l.follow(l.findings("", "data-damaged")[0], "snapshot save")
		l.stop("m1")
		l.findings("--data-dir "+l.path("m1"), "data-damaged")
		l.want("snapshot restore "+l.path("backup.db")+" --data-dir "+l.path("restored")+
			" --name m1 --initial-advertise-peer-urls http://m1:2380 --initial-cluster m1=http://m1:2380", 0)
		l.flags = func(c *embed.Config) { c.Dir = l.path("restored") }
		l.found("m1")
		l.wait(2 * time.Minute)
		l.findings("")
		l.want("get app/config/key", 0, strings.Repeat("v", 2000))
	})
}

// A member that is down misses the entry with its removal, and learns of it only by asking the others.
func TestDoctorDirectoryOfMemberThatMissedItsRemoval(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = compacting
		l.found("m1", "m2", "m3")
		l.stop("m3")
		l.settle()
		l.want("member remove m3", 0)
		l.start("m3")
		l.settle()
		l.stop("m3")
		l.findings("--data-dir "+l.path("m3"), "member-removed")
	})
}

// The advice for the directory of one of three members leads to a whole directory and a healthy cluster.
func TestDoctorDirectoryOfMember(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = compacting
		l.found("m1", "m2", "m3")
		l.lead("m1")
		l.write(1, 2000, time.Second)
		dir := "--data-dir " + l.path("m3")
		healed := func() {
			l.t.Helper()
			l.findings(allEndpoints)
			l.stop("m3")
			l.findings(dir)
		}
		l.want("member remove m3", 0)
		l.settle()
		l.stop("m3")
		l.findings(dir, "member-removed")
		l.rejoin("m3", "m1", "m2")
		healed()

		l.damage(datadir.Dir{Root: l.path("m3")}.Data())
		l.findings(dir, "data-damaged")
		l.want("member remove m3", 0)
		l.rejoin("m3", "m1", "m2")
		healed()

		l.stop("m1", "m2") // and m3 boots without its disk
		must.OK(l.t, os.Rename(l.path("m3"), l.path("disk")))
		l.start("m3")
		l.stop("m3")
		l.findings(dir, "never-served")
		must.OK(l.t, os.Rename(l.path("m3"), l.path("empty")))
		must.OK(l.t, os.Rename(l.path("disk"), l.path("m3")))
		l.found("m1", "m2", "m3")
		healed()
	})
}

// The directory of a real etcd has no finding after the takeover.
func TestDoctorEtcdDirectory(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	program := testenv.Etcd(t, "3.6", "etcd")
	l := &lab{t: t}
	dir, peer, endpoint := t.TempDir(), "http://"+testport.Address(t), "http://"+testport.Address(t)
	etcd := exec.CommandContext(t.Context(), program, "--name", "m1", "--data-dir", dir, "--initial-cluster", "m1="+peer, "--unsafe-no-fsync",
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--listen-client-urls", endpoint, "--advertise-client-urls", endpoint)
	must.OK(t, etcd.Start())
	c, err := client.New([]string{endpoint})
	must.OK(t, err)
	_, err = c.Put(testnode.Context(t), "k", "of etcd")
	must.OK(t, c.Close())
	must.OK(t, etcd.Process.Signal(os.Interrupt))
	_ = etcd.Wait() // it ends by the signal
	must.OK(t, err)
	l.findings("--data-dir "+dir, "etcd-directory")

	cfg := embed.NewTestConfig(dir)
	cfg.Name, cfg.InitialCluster, cfg.Logger = "m1", "m1="+peer, zap.NewNop()
	cfg.ListenPeerURLs, cfg.AdvertisePeerURLs = []string{peer}, []string{peer}
	n, err := embed.Start(testnode.Context(t), cfg)
	must.OK(t, err)
	defer n.Close()
	must.OK(t, n.WaitReady(testnode.Context(t)))
	must.OK(t, n.Close())
	l.want("doctor --data-dir "+dir, 0, "Member: m1", "revision 2;", "are intact", "No findings")
}

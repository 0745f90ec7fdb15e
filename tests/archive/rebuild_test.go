package archive

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// withSettings returns a command line that ends with the flags of a member.
func withSettings(m *cluster.Member, args ...string) []string {
	return slices.Concat(args, []string{"--"}, m.Args())
}

func rebuildOn(m *cluster.Member, flags ...string) []string {
	return withSettings(m, append([]string{"rebuild", "--yes", "--on", m.Name}, flags...)...)
}

func rejoinOn(m *cluster.Member, flags ...string) []string {
	return withSettings(m, append([]string{"rejoin", "--yes"}, flags...)...)
}

// prints runs a command that must succeed with a text.
func prints(t *testing.T, want string, args ...string) {
	t.Helper()
	if got := run(t, nil, args...); !strings.Contains(got, want) {
		t.Fatalf("coordd %q lacks %q:\n%s", args, want, got)
	}
}

// rejoinAll prepares all members before it starts one, as a playbook does.
func rejoinAll(t *testing.T, members ...*cluster.Member) {
	t.Helper()
	for _, m := range members {
		prints(t, "is ready to join", rejoinOn(m)...)
		prints(t, "is ready to join", rejoinOn(m)...)
	}
	(&cluster.Cluster{Members: members}).Start(t)
}

// wantEverywhere waits until each member has a value of the key k.
func wantEverywhere(t *testing.T, c *cluster.Cluster, want string, flags ...string) {
	t.Helper()
	for _, m := range c.Members {
		awaitOutput(t, "k\n"+want+"\n", append([]string{"get", "k", "--endpoints", m.ClientURL}, flags...)...)
	}
}

func keptIn(t *testing.T, dir string) string {
	t.Helper()
	kept := must.Get(filepath.Glob(filepath.Join(dir, "member.before-*")))(t)
	if len(kept) != 1 {
		t.Fatalf("%s has the kept files %q", dir, kept)
	}
	return kept[0]
}

func reportedRebuild(t *testing.T, m *cluster.Member) *coorddpb.Rebuild {
	peerInfo, err := new(ask.Port).Info(limited(t), ask.Address{URL: m.PeerURL}, &peerpb.InfoRequest{Report: true})
	must.OK(t, err)
	return peerInfo.Report.GetRebuild()
}

// The operator begins on the stale machine, and follows the refusals.
func TestRebuildAfterLostQuorum(t *testing.T) {
	t.Parallel()
	c := joined(t)
	c.Start(t)
	stale, newest, lost := c.Members[0], c.Members[1], c.Members[2]
	put(t, c.Native(t, 0), "k", "old")
	stale.Stop()
	before := put(t, c.Native(t, 1), "k", "new")
	refused(t, "serves", rebuildOn(stale, "--force")...)
	wipe(t, lost)
	refused(t, "can have a quorum", rebuildOn(stale)...)
	refused(t, "m2 at "+newest.PeerURL+" has the newest data", withSettings(lost, "rebuild", "--dry-run")...)
	prints(t, "Take the directory", withSettings(newest, "rebuild", "--dry-run")...)
	refused(t, "runs: stop it", rebuildOn(newest)...)
	newest.Kill()
	refused(t, "--yes needs --on", withSettings(stale, "rebuild", "--yes")...)
	refused(t, "no cluster serves", rejoinOn(newest)...)

	prints(t, "were not seen", rebuildOn(stale)...)
	prints(t, "an earlier run", rebuildOn(stale)...)
	prints(t, "this is m2, and not m1", withSettings(newest, "rebuild", "--yes", "--on", "m1")...)
	refused(t, "has the rebuilt member", rejoinOn(stale)...)
	stale.Restart(t)
	prints(t, "Nothing was changed", rejoinOn(stale)...)
	refused(t, "coordd rejoin", rebuildOn(newest)...)
	refused(t, "has writes that the cluster", rejoinOn(newest)...)
	put(t, c.Native(t, 0), "k", "on the wrong machine")

	stale.Stop()
	prints(t, "Rebuilt", rebuildOn(newest, "--use", newest.Dir)...)
	newest.Restart(t)
	if r := reportedRebuild(t, newest); !r.GetUnfinished() || len(r.Missing) != 2 || r.Source != newest.Dir {
		t.Errorf("the member reports %v", r)
	}
	refused(t, "was not made from", rejoinOn(stale)...)
	prints(t, "LACKS", rejoinOn(stale, "--force")...)
	rejoinAll(t, stale, lost)
	wantEverywhere(t, c, "new")
	if after := put(t, c.Native(t), "k", "later"); after <= before {
		t.Errorf("revision %d follows %d", after, before)
	}
	cluster.Eventually(t, waitTimeout, func() error {
		if r := reportedRebuild(t, newest); r.GetUnfinished() {
			return fmt.Errorf("the member reports %v", r)
		}
		return nil
	})
}

func TestVotersRejoinAfterASecondRebuild(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := joined(t)
	c.Start(t)
	first, others := c.Members[0], c.Members[1:]
	put(t, c.Native(t, 0), "k", "old")
	wipe(t, others...)
	first.Kill()
	run(t, nil, rebuildOn(first)...)
	first.Restart(t)
	snapshot := snapshotOf(t, c, "new")
	first.Kill()

	prints(t, others[1].PeerURL, rebuildOn(first, "--use", snapshot)...)
	first.Restart(t)
	if r := reportedRebuild(t, first); !r.GetUnfinished() {
		t.Fatalf("the member reports %v", r)
	}
	rejoinAll(t, others...)
	wantEverywhere(t, c, "new")
}

func TestRebuildFromEncryptedArchive(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for name, url := range map[string]func(*testing.T) string{
		"directory": (*testing.T).TempDir,
		"bucket":    func(t *testing.T) string { return newBucket(t).url },
	} {
		t.Run(name, func(t *testing.T) {
			identity, recipient := newIdentity(t)
			c := joined(t, "--backup-url", url(t), "--backup-recipients", recipient)
			c.Start(t)
			c.AwaitLevel(t) // the level of the archive is not reached while a member is down
			stale, empty, late := c.Members[0], c.Members[1], c.Members[2]
			put(t, c.Native(t, 0), "k", "old")
			stale.Stop()
			put(t, c.Native(t, 2), "k", "new")
			awaitArchived(t, c)
			c.Kill()
			wipe(t, empty)
			prints(t, "Take the directory", withSettings(late, "rebuild", "--dry-run")...)
			refused(t, "--identity-file", rebuildOn(stale)...)
			prints(t, "Take the archive", withSettings(stale, "rebuild", "--dry-run", "--identity-file", identity)...)
			prints(t, "Take the archive", rebuildOn(empty, "--identity-file", identity)...)
			empty.Restart(t)
			put(t, c.Native(t, 1), "other", "write")
			awaitArchived(t, c)
			empty.Stop()
			refused(t, "the archive shows", rebuildOn(late, "--identity-file", identity, "--use", "archive")...)
			empty.Restart(t)
			rejoinAll(t, stale, late)
			wantEverywhere(t, c, "new")
		})
	}
}

// The members have --initial-cluster and --wal-dir. The mistaken rebuild uses a faster clock than the old data.
func TestRebuildToPointInTimeAndUndo(t *testing.T) {
	t.Parallel()
	url := t.TempDir()
	c := cluster.PrepareWith(t, 3, func(m *cluster.Member) {
		m.Use(cluster.Program(t), "--wal-dir", m.Dir+".wal")
	}, "--backup-url", url)
	c.Start(t)
	c.AwaitLevel(t)
	first, others := c.Members[0], c.Members[1:]
	put(t, c.Native(t), "k", "first")
	awaitArchived(t, c)
	early := fmt.Sprint(put(t, c.Native(t), "k", "early"))
	put(t, c.Native(t), "k", "late")
	wantEverywhere(t, c, "late")
	awaitArchived(t, c)
	c.Kill()
	prints(t, "the last 1 of the writes", rebuildOn(first, "--rev", early, "--revision-digits", "16")...)
	first.Restart(t)
	for _, m := range others {
		prints(t, "LACKS the writes after", rejoinOn(m)...)
	}

	// Without their records, the two would bootstrap an empty cluster now.
	first.Stop()
	startAll(t, others...)
	for _, m := range others {
		awaitLog(t, "may not bootstrap", m)
	}
	c.Kill()
	refused(t, "the same command", rebuildOn(first, "--rev", early, "--revision-digits", "16")...)
	first.Restart(t)
	c.Start(t)
	wantEverywhere(t, c, "early")
	high := put(t, c.Native(t), "k", "mistake")
	awaitArchived(t, c)
	c.Kill()

	own := keptIn(t, first.Dir)
	refused(t, "REPLACED by origin", rebuildOn(first, "--from", own)...)
	prints(t, "Take the directory "+own, rebuildOn(first, "--dry-run", "--use", own,
		"--from", keptIn(t, others[0].Dir), "--from-wal-dir", keptIn(t, others[0].Dir+".wal"))...)
	prints(t, "belongs to another cluster", rebuildOn(first, "--undo")...)
	first.Restart(t)
	rejoinAll(t, others...)
	wantEverywhere(t, c, "late")
	if after := put(t, c.Native(t), "k", "undone"); after <= high {
		t.Errorf("revision %d follows %d", after, high)
	}
	awaitArchived(t, c)
	wantRestored(t, url, "undone")
}

func TestRebuildFromDamagedMembers(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	const value = "a value that the disk changes"
	c := joined(t)
	c.Start(t)
	put(t, c.Native(t), "k", value)
	wantEverywhere(t, c, value)
	for _, m := range c.Members {
		m.Stop()
	}
	first, second, intact := c.Members[0], c.Members[1], c.Members[2]
	path := filepath.Join(first.Dir, "member/snap/db")
	changed := bytes.ReplaceAll(must.Get(os.ReadFile(path))(t), []byte(value), []byte(strings.ToUpper(value)))
	must.OK(t, os.WriteFile(path, changed, 0o600), os.Truncate(filepath.Join(second.Dir, "member/snap/db"), 5000))
	refused(t, "As a last resort", rebuildOn(first)...)
	refused(t, "is damaged", rebuildOn(first, "--use", first.Dir)...)
	refused(t, "cannot use", rebuildOn(second, "--use", second.Dir, "--force")...)
	prints(t, "Rebuilt", rebuildOn(first, "--use", first.Dir, "--force")...)

	// The operator finds better data before the start.
	prints(t, "Take the directory "+intact.Dir, rebuildOn(first, "--from", intact.Dir)...)
	first.Restart(t)
	rejoinAll(t, second, intact)
	wantEverywhere(t, c, value)
}

// The voters do not have the address of the read replica in their settings.
func TestRebuildOnReadReplica(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := joined(t)
	c.Start(t)
	c.AwaitLevel(t)
	voters := c.Members
	rebuilt := cluster.NewMember(t, "r1", "--replica", "--join", voters[0].PeerURL)
	other := cluster.NewMember(t, "r2", "--replica", "--join", voters[0].PeerURL)
	c.Members = slices.Concat(voters, []*cluster.Member{rebuilt, other})
	c.Start(t)
	put(t, c.Native(t, 0), "k", "v")
	wantEverywhere(t, c, "v")
	c.Kill()
	wipe(t, voters...)
	prints(t, "read replica", rebuildOn(rebuilt)...)
	rebuilt.Restart(t)
	refused(t, "--endpoints", rejoinOn(voters[0])...)
	for _, m := range voters {
		prints(t, "is ready to join", rejoinOn(m, "--endpoints", rebuilt.ClientURL)...)
	}
	prints(t, "as a read replica", rejoinOn(other)...)
	rebuilt.Stop()
	startAll(t, voters...)
	for _, m := range voters {
		awaitLog(t, "may not bootstrap", m)
	}
	c.Start(t)
	wantEverywhere(t, c, "v")
}

func TestRebuildSecureClusterFromSnapshot(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	run(t, nil, "secret", "new", secret)
	ca := testcert.New(t)
	pair := ca.Issue(t.TempDir(), "member", "127.0.0.1")
	for name, flags := range map[string]struct{ member, client []string }{
		"secret": {[]string{"--secret-file", secret}, []string{"--secret-file", secret}},
		"certificates": {
			[]string{
				"--cert-file", pair.CertFile, "--key-file", pair.KeyFile, "--trusted-ca-file", ca.File, "--client-cert-auth",
				"--peer-cert-file", pair.CertFile, "--peer-key-file", pair.KeyFile, "--peer-trusted-ca-file", ca.File,
			},
			[]string{"--cert", pair.CertFile, "--key", pair.KeyFile, "--cacert", ca.File},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := cluster.PrepareWith(t, 2, func(m *cluster.Member) {
				m.PeerURL = strings.Replace(m.PeerURL, "http", "https", 1)
				m.ClientURL = strings.Replace(m.ClientURL, "http", "https", 1)
			}, flags.member...)
			c.Start(t)
			first, second := c.Members[0], c.Members[1]
			do := func(args ...string) {
				run(t, nil, slices.Concat(args, flags.client, []string{"--endpoints", first.ClientURL})...)
			}
			file := filepath.Join(t.TempDir(), "backup.db")
			do("put", "k", "saved")
			do("snapshot", "save", file)
			do("put", "k", "garbage")
			first.Stop()
			refused(t, "does not answer", "rebuild", "--dry-run", "--data-dir", first.Dir)
			refused(t, "can have a quorum", rebuildOn(first, "--from", file)...)
			prints(t, "still run", rebuildOn(first, "--use", file, "--dry-run")...)
			second.Stop()
			prints(t, "LACKS", rebuildOn(first, "--use", file)...)
			first.Restart(t)

			// The cluster does not wait for a new address, so the command must add the member.
			second.PeerURL = fmt.Sprint("https://127.0.0.1:", cluster.FreePorts(t, 1)[0])
			second.Use(cluster.Program(t), "--initial-cluster", "m2="+second.PeerURL)
			rejoinAll(t, second)
			wantEverywhere(t, c, "saved", flags.client...)
		})
	}
}

// One member has formed a cluster of its own, while the winners still list it.
func TestRejoinAfterSplitBrain(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3)
	loser, winners := c.Members[0], &cluster.Cluster{Members: c.Members[1:]}
	put(t, c.Native(t), "k", "kept")
	wantEverywhere(t, c, "kept")
	c.Kill()
	prints(t, "Rebuilt", rebuildOn(loser)...)
	loser.Restart(t)
	put(t, c.Native(t, 0), "k", "given up")
	loser.Stop()
	winners.Start(t)
	refused(t, "--force", rejoinOn(loser)...)
	prints(t, "Take the place of its member", rejoinOn(loser, "--force", "--dry-run")...)
	prints(t, "LACKS", rejoinOn(loser, "--force")...)
	loser.Restart(t)
	wantEverywhere(t, c, "kept")
}

package archive

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

func only(members ...*cluster.Member) *cluster.Cluster { return &cluster.Cluster{Members: members} }

func infoOf(t *testing.T, m *cluster.Member) *peerpb.InfoResponse {
	t.Helper()
	return must.Get(new(ask.Port).Info(limited(t), ask.Address{URL: m.PeerURL}, &peerpb.InfoRequest{}))(t)
}

// wantCopy waits until each member says whether it belongs to a copy.
func wantCopy(t *testing.T, want bool, members ...*cluster.Member) {
	t.Helper()
	for _, m := range members {
		cluster.Eventually(t, waitTimeout, func() error {
			if p := infoOf(t, m).Predecessor; p == nil || (p.CopyOf != nil) != want {
				return fmt.Errorf("%s has the predecessor %v", m.Name, p)
			}
			return nil
		})
	}
}

// countContacts listens at the peer URLs of stopped members, until the result is called. That returns the number of
// connections.
func countContacts(t *testing.T, members ...*cluster.Member) (stop func() int64) {
	var count atomic.Int64
	var listeners []net.Listener
	for _, m := range members {
		l := must.Get(net.Listen("tcp", strings.TrimPrefix(m.PeerURL, "http://")))(t)
		listeners = append(listeners, l)
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				count.Add(1)
				_ = conn.Close()
			}
		}()
	}
	return func() int64 {
		for _, l := range listeners {
			must.OK(t, l.Close())
		}
		return count.Load()
	}
}

// The copy keeps production's settings and old data, and production keeps the retired machine in its --join.
func TestCopyOnRetiredMachine(t *testing.T) {
	t.Parallel()
	dir, shared := t.TempDir(), t.TempDir()
	c := joined(t, "--backup-url", dir)
	c.Start(t)
	first, second, retired := c.Members[0], c.Members[1], c.Members[2]
	production := only(first, second)
	snapshot := snapshotOf(t, c, "before")
	awaitArchived(t, c)
	c.Kill()
	run(t, nil, rebuildOn(first, "--voters", "2", "--use", snapshot)...)
	first.Restart(t)
	rejoinAll(t, second)
	run(t, nil, "put", "k", "production", "--endpoints", first.ClientURL)
	awaitArchived(t, production)
	refused(t, "add --as-copy", rebuildOn(retired, "--use", snapshot)...)
	production.Kill()

	contacts := countContacts(t, first, second)
	prints(t, "is a copy for staging or tests", rebuildOn(retired, "--as-copy", "--voters", "1")...)
	prints(t, "an earlier run has finished", rebuildOn(retired, "--as-copy", "--voters", "1")...)
	prints(t, "an address of the copied cluster", rebuildOn(retired, "--as-copy", "--use", snapshot)...)
	before := fingerprints(t, dir)
	retired.Restart(t)
	wantEverywhere(t, only(retired), "before")
	awaitLog(t, "this cluster is a copy, so it does not write to", retired)
	// The disaster recovery of the copy has its guards, and leaves it a copy.
	retired.Kill()
	refused(t, "can have a quorum", rebuildOn(retired, "--backup-url", t.TempDir())...)
	run(t, nil, rebuildOn(retired, "--backup-url", t.TempDir(), "--force")...)
	retired.Restart(t)
	wantCopy(t, true, retired)
	awaitLog(t, "this cluster is a copy, so it does not write to", retired)
	if n := contacts(); n != 0 {
		t.Errorf("the copy has contacted production %d times", n)
	}
	if after := fingerprints(t, dir); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("the copy has changed production's archive from %v to %v", before, after)
	}

	production.Start(t)
	wantEverywhere(t, production, "production")
	if out := run(t, nil, "alarm", "list", "--endpoints", first.ClientURL); strings.Contains(out, "SPLIT") {
		t.Errorf("production has an alarm: %s", out)
	}

	// Production loses its disks. A snapshot of the copy lies among its own.
	run(t, nil, "put", "k", "copy", "--endpoints", retired.ClientURL)
	ofCopy := filepath.Join(shared, "m3-1-20270101T000000Z-1.db")
	run(t, nil, "snapshot", "save", ofCopy, "--endpoints", retired.ClientURL)
	awaitArchived(t, production)
	wipe(t, first, second)
	refused(t, "which is a copy for tests", rejoinOn(second)...)
	retired.Kill()
	refused(t, "they belong to different clusters", rebuildOn(first, "--backup-dir", shared)...)
	retired.Restart(t)
	run(t, nil, rebuildOn(first, "--voters", "2", "--backup-dir", shared)...)
	first.Restart(t)
	rejoinAll(t, second)
	wantEverywhere(t, production, "production")

	// Production is restored from the snapshot of the copy, which it does not inherit.
	production.Kill()
	run(t, nil, rebuildOn(first, "--voters", "1", "--use", ofCopy)...)
	first.Restart(t)
	wantEverywhere(t, only(first), "copy")
	wantCopy(t, false, first)
	awaitArchived(t, only(first))
}

// Production was restored from a snapshot, so its archive lacks the source of the copy. The copy runs on a machine that
// production has retired since, and has production's --backup-url.
func TestCopyLeavesArchiveOfRestoredProduction(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	earlier := cluster.New(t, 1)
	cluster.Eventually(t, waitTimeout, func() error {
		if infoOf(t, earlier.Members[0]).Origin == 0 {
			return errors.New("the cluster has no origin")
		}
		return nil
	})
	snapshot := snapshotOf(t, earlier, "earlier")
	earlier.Kill()
	dir := t.TempDir()
	c := joined(t, "--backup-url", dir)
	restoreAll(t, c, snapshot)
	c.Start(t)
	run(t, nil, "put", "k", "production", "--endpoints", c.Members[0].ClientURL)
	awaitArchived(t, c)
	cluster.Eventually(t, waitTimeout, func() error {
		if notes := must.Get(filepath.Glob(filepath.Join(dir, "*at-*")))(t); len(notes) < len(c.Members) {
			return fmt.Errorf("the archive has only these notes of addresses: %q", notes)
		}
		return nil
	})
	c.Kill()
	before := fingerprints(t, dir)

	retired := c.Members[2]
	wipe(t, retired)
	run(t, nil, rebuildOn(retired, "--as-copy", "--use", snapshot)...)
	retired.Restart(t)
	awaitLog(t, "this cluster is a copy, so it does not write to", retired)
	if after := fingerprints(t, dir); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("the copy has changed production's archive from %v to %v", before, after)
	}
}

// The settings of the second member list production.
func TestJoinerKnowsThatItIsACopy(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, flag := range []string{"--join", "--initial-cluster"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			c := joined(t)
			if flag == "--initial-cluster" {
				c = cluster.Prepare(t, 3)
			}
			c.Start(t)
			production, first, second := c.Members[0], c.Members[1], c.Members[2]
			snapshot := snapshotOf(t, c, "v")
			wipe(t, c.Members...)
			run(t, nil, rebuildOn(first, "--as-copy", "--voters", "1", "--use", snapshot)...)
			first.Restart(t)
			out := run(t, nil, rejoinOn(second, "--force")...)
			if !strings.Contains(out, production.PeerURL+", an address of the copied cluster") {
				t.Errorf("rejoin does not warn of the settings:\n%s", out)
			}
			contacts := countContacts(t, production)
			second.Restart(t)
			wantEverywhere(t, only(second), "v")
			wantCopy(t, true, second)
			if n := contacts(); n != 0 {
				t.Errorf("the copy has contacted production %d times", n)
			}
		})
	}
}

// Production has stopped. A wiped machine of it finds only the copy in its --join.
func TestCopyAdmitsItsSourceOnlyByForce(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := joined(t)
	c.Start(t)
	wiped, host := c.Members[0], c.Members[2]
	snapshot := snapshotOf(t, c, "v")
	wipe(t, c.Members...)
	run(t, nil, rebuildOn(host, "--as-copy", "--use", snapshot)...)
	host.Restart(t)
	must.OK(t, wiped.Start())
	awaitLog(t, "this cluster is a copy for tests", wiped)
	wiped.Kill()
	run(t, nil, rejoinOn(wiped, "--force")...)
	wiped.Restart(t)
	wantEverywhere(t, only(wiped), "v")
}

// Staging begins empty. Before its second refresh, production is restored.
func TestRefreshByRebuild(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	theirs, ours := t.TempDir(), t.TempDir()
	production := cluster.New(t, 1, "--backup-url", theirs)
	staging := joined(t, "--backup-url", ours)
	staging.Start(t)
	first, others := staging.Members[0], staging.Members[1:]
	refresh := rebuildOn(first, "--as-copy", "--backup-url", theirs)
	for _, night := range []string{"first", "second"} {
		snapshot := snapshotOf(t, production, night)
		if night == "second" {
			production.Kill()
			run(t, nil, rebuildOn(production.Members[0], "--use", snapshot)...)
			production.Start(t)
		}
		awaitArchived(t, production)
		run(t, nil, "put", "k", "staging", "--endpoints", first.ClientURL)
		awaitArchived(t, staging)
		refused(t, "Take the archive", withSettings(first, "rebuild", "--dry-run", "--as-copy", "--backup-url", theirs)...)
		first.Stop()
		// The other members may be electing a leader.
		refused(t, "stop all its members", refresh...)
		staging.Kill()
		refused(t, "has no backups to copy", rebuildOn(first, "--as-copy", "--backup-url", t.TempDir())...)
		if out := run(t, nil, refresh...); strings.Contains(out, "has a member of the copied cluster") {
			t.Errorf("the plan takes staging for production:\n%s", out)
		}
		first.Restart(t)

		for _, m := range others {
			must.OK(t, m.Start())
		}
		for _, m := range others {
			awaitLog(t, "this member stands aside", m)
			m.Kill()
		}
		rejoinAll(t, others...)
		wantEverywhere(t, staging, night)
		wantCopy(t, true, staging.Members...)
		leader := awaitArchived(t, staging)
		run(t, nil, "backup", "verify", ours, "--latest")
		awaitOutput(t, "is healthy", "status", "--endpoints", leader.ClientURL)
	}
	awaitOutput(t, "is healthy", "status", "--endpoints", production.Members[0].ClientURL)
}

// All voters are restored at once: from a snapshot, from the archive, and from a snapshot of staging itself.
func TestRefreshByRestore(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	theirs, ours := t.TempDir(), t.TempDir()
	production := cluster.New(t, 1, "--backup-url", theirs)
	snapshot := snapshotOf(t, production, "snapshot")
	run(t, nil, "put", "k", "archive", "--endpoints", production.Members[0].ClientURL)
	awaitArchived(t, production)
	production.Kill()
	contacts := countContacts(t, production.Members...)

	staging := joined(t, "--backup-url", ours)
	refresh := func(want, snapshot string) {
		wipe(t, staging.Members...)
		restoreAll(t, staging, snapshot, "--as-copy")
		staging.Start(t)
		wantEverywhere(t, staging, want)
		wantCopy(t, true, staging.Members...)
		run(t, nil, "put", "k", "changed", "--endpoints", staging.Members[0].ClientURL)
		awaitArchived(t, staging)
		run(t, nil, "backup", "verify", ours, "--latest")
	}
	refresh("snapshot", snapshot)
	archived, _ := archivedSnapshot(t, theirs)
	refresh("archive", archived)
	refresh("staging", snapshotOf(t, staging, "staging"))
	if n := contacts(); n != 0 {
		t.Errorf("staging has contacted production %d times", n)
	}
}

// The operator has run the command on the machine of production.
func TestCopyIsUndone(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := cluster.New(t, 1)
	m := c.Members[0]
	run(t, nil, "put", "k", "production", "--endpoints", m.ClientURL)
	m.Kill()
	// An order would name the source.
	if plan := run(t, nil, rebuildOn(m, "--as-copy", "--dry-run")...); strings.Contains(plan, "order") {
		t.Errorf("the plan offers an order:\n%s", plan)
	}
	prints(t, "has a member of the copied cluster", rebuildOn(m, "--as-copy")...)
	m.Restart(t)
	wantCopy(t, true, m)
	run(t, nil, "put", "k", "copy", "--endpoints", m.ClientURL)
	m.Kill()
	run(t, nil, rebuildOn(m, "--undo")...)
	m.Restart(t)
	wantEverywhere(t, c, "production")
	wantCopy(t, false, m)
}

func TestCopyOfAnEarlierClusterWarnsOnItsSuccessor(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := joined(t)
	c.Start(t)
	first := c.Members[0]
	snapshot := snapshotOf(t, c, "earlier")
	c.Kill()
	run(t, nil, rebuildOn(first, "--use", snapshot)...)
	first.Restart(t)
	rejoinAll(t, c.Members[1:]...)
	wantEverywhere(t, c, "earlier")
	c.Kill()
	prints(t, "has a member of the copied cluster", rebuildOn(first, "--as-copy", "--use", snapshot)...)
}

// A failed restore with the flag leaves its record, which must not make a copy of the next one.
func TestRestoreAfterInterruptedCopy(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	production := cluster.New(t, 1)
	snapshot := snapshotOf(t, production, "v")
	production.Kill()
	m := cluster.NewMember(t, "m")
	restore := []string{"snapshot", "restore", snapshot, "--data-dir", m.Dir, "--name", m.Name,
		"--initial-advertise-peer-urls", m.PeerURL}
	run(t, nil, append(restore, "--as-copy")...)
	must.OK(t, os.Rename(filepath.Join(m.Dir, "member"), filepath.Join(m.Dir, "member.new")))
	prints(t, "restore with --as-copy instead", restore...)
	m.Restart(t)
	wantCopy(t, false, m)
}

package archive

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// onlyInWAL makes a change, and leaves the member as a crash does before its data file has that change.
func onlyInWAL(t *testing.T, m *cluster.Member, change func()) {
	snap, saved := filepath.Join(m.Dir, "member/snap"), filepath.Join(t.TempDir(), "snap")
	m.Stop()
	must.OK(t, os.CopyFS(saved, os.DirFS(snap)))
	m.Restart(t)
	change()
	m.Kill()
	must.OK(t, os.RemoveAll(snap), os.CopyFS(snap, os.DirFS(saved)))
}

// memberWithSecret starts a secure cluster of one member. do runs a command there.
func memberWithSecret(t *testing.T) (m *cluster.Member, do func(args ...string)) {
	secret := filepath.Join(t.TempDir(), "secret")
	run(t, nil, "secret", "new", secret)
	c := cluster.PrepareWith(t, 1, func(m *cluster.Member) {
		m.PeerURL = strings.Replace(m.PeerURL, "http", "https", 1)
		m.ClientURL = strings.Replace(m.ClientURL, "http", "https", 1)
	}, "--secret-file", secret)
	c.Start(t)
	m = c.Members[0]
	return m, func(args ...string) {
		run(t, nil, slices.Concat(args, []string{"--secret-file", secret, "--endpoints", m.ClientURL})...)
	}
}

// The data file has the user root, but the only key was in the lost WAL.
func TestRebuildOfSecureMemberWithoutKeys(t *testing.T) {
	t.Parallel()
	m, do := memberWithSecret(t)
	do("user", "get", "root")
	onlyInWAL(t, m, func() { do("put", "k", "v") })
	must.OK(t, os.RemoveAll(filepath.Join(m.Dir, "member/wal")))
	refused(t, "would give an EMPTY cluster", rebuildOn(m)...)
	refused(t, "has no keys", rebuildOn(m, "--use", m.Dir)...)
	prints(t, "has no keys", rebuildOn(m, "--use", m.Dir, "--force")...)
}

func TestRebuildNamesLostRevocations(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "backup.db")
	m, do := memberWithSecret(t)
	do("put", "k", "v")
	for _, user := range []string{"deleted", "early", "kept", "late"} {
		do("credentials", user, "--prefix", "/"+user+"/", "--out", filepath.Join(t.TempDir(), user))
	}
	do("snapshot", "save", file)
	do("credentials", "early", "--revoke")
	onlyInWAL(t, m, func() {
		do("credentials", "late", "--revoke")
		do("user", "delete", "deleted")
	})
	const want = "as root:\n" +
		"  The deleted user deleted is back: coordd user delete deleted\n" +
		"  The revoked credentials of early work: coordd credentials early --revoke\n" +
		"  The revoked credentials of late work: coordd credentials late --revoke\n"
	prints(t, want, rebuildOn(m, "--use", file, "--dry-run")...)
	prints(t, want, rebuildOn(m, "--use", file)...)
}

func TestRebuildWithAlarmCorrupt(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := cluster.New(t, 3)
	right, wrong := c.Members[0], c.Members[1]
	put(t, c.Native(t), "k", "v")
	wantEverywhere(t, c, "v")
	id := must.Get(c.Etcd(t, 1).Status(limited(t), wrong.ClientURL))(t).Header.MemberId
	onlyInWAL(t, right, func() {
		wrong.Stop()
		maintenance := etcdserverpb.NewMaintenanceClient(c.Etcd(t, 0).ActiveConnection())
		cluster.Eventually(t, waitTimeout, func() error {
			_, err := maintenance.Alarm(limited(t), &etcdserverpb.AlarmRequest{
				Action: etcdserverpb.AlarmRequest_ACTIVATE, Alarm: etcdserverpb.AlarmType_CORRUPT, MemberID: id,
			})
			return err
		})
	})
	c.Kill()
	refused(t, "has the alarm CORRUPT", rebuildOn(right, "--dry-run")...)
	refused(t, "differs from the data", rebuildOn(right, "--use", wrong.Dir, "--dry-run")...)
	prints(t, "--force overrides", rebuildOn(right, "--use", wrong.Dir, "--dry-run", "--force")...)
	prints(t, "coordd alarm disarm", rebuildOn(right, "--use", right.Dir)...)
	startAll(t, right)
	awaitOutput(t, "CORRUPT", "alarm", "list", "--endpoints", right.ClientURL)
	run(t, nil, "alarm", "disarm", "--endpoints", right.ClientURL)
	put(t, c.Native(t, 0), "k", "after")
	rejoinAll(t, c.Members[1:]...)
	wantEverywhere(t, c, "after")
}

func TestRebuildFromCompressedSnapshotOfOtherMachines(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	source := cluster.New(t, 1)
	file := snapshotOf(t, source, "saved")
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	must.Get(w.Write(must.Get(os.ReadFile(file))(t)))(t)
	must.OK(t, w.Close(), os.WriteFile(file, packed.Bytes(), 0o600))
	refused(t, "Take the snapshot "+file, rebuildOn(source.Members[0], "--use", file, "--dry-run")...)
	source.Kill()

	m := joined(t).Members[0]
	refused(t, "run `coordd rebuild --use FILE`", withSettings(m, "snapshot", "restore", file)...)
	_, next, _ := strings.Cut(run(t, nil, rebuildOn(m, "--use", file)...), "Next:")
	if !strings.Contains(next, "--endpoints") || strings.Contains(next, source.Members[0].PeerURL) {
		t.Errorf("the next steps are:%s", next)
	}
	m.Restart(t)
	wantEverywhere(t, &cluster.Cluster{Members: []*cluster.Member{m}}, "saved")
}

// Neither rebuild needs --force or a choice, although the newest snapshot is one of the first cluster.
func TestRebuildAfterRebuild(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := joined(t, "--backup-url", t.TempDir())
	c.Start(t)
	file := snapshotOf(t, c, "saved")
	for i, m := range c.Members[:2] {
		value := fmt.Sprint("before disaster ", i)
		put(t, c.Native(t), "k", value)
		wantEverywhere(t, c, value)
		awaitArchived(t, c)
		c.Kill()
		prints(t, "Rebuilt", rebuildOn(m, "--from", file)...)
		m.Restart(t)
		rejoinAll(t, slices.Delete(slices.Clone(c.Members), i, i+1)...)
		wantEverywhere(t, c, value)
	}
	awaitArchived(t, c)
	wipe(t, c.Members...)
	prints(t, "is not verified yet", rebuildOn(c.Members[0], "--dry-run")...)
}

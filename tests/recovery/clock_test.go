package recovery

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// snapshotWithQuotas returns a snapshot with two quotas. That of a/ is full.
func snapshotWithQuotas(t *testing.T) string {
	c := cluster.New(t, 1)
	c.AwaitLevel(t)
	own := c.Native(t)
	must.Get(own.SetQuota(t.Context(), "a/", client.QuotaLimits{Keys: 1}))(t)
	must.Get(own.SetQuota(t.Context(), "-it's b/", client.QuotaLimits{Bytes: 1<<20 + 1}))(t)
	must.Get(own.Put(t.Context(), "a/1", "old"))(t)
	must.Get(own.Put(t.Context(), "a/1", "v"))(t)
	defer c.Members[0].Stop()
	return save(t, c.Members[0])
}

func TestClockAndQuotas(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	snapshot := snapshotWithQuotas(t)
	for digits, clock := range map[string]string{"14": "short", "16": "long"} {
		t.Run(clock, func(t *testing.T) {
			c, notes := startWithClock(t, []string{"snapshot", "restore", snapshot, "--revision-digits", digits}, clock)
			if notes != "" {
				t.Errorf("notes in spite of --revision-digits: %s", notes)
			}
			wantQuotas(t, c.Native(t))
		})
	}
}

// Clients in Lua, such as APISIX, round revisions of more than 14 digits, and then miss events.
func TestFilesOfEtcdGetShortRevisions(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	e := startEtcd(t, 2, nil)[0]
	must.Get(e.client.Put(t.Context(), "k", "v"))(t)
	// Ending a session raises the revision, too.
	session := must.Get(e.client.Grant(t.Context(), 300))(t).ID
	must.Get(e.client.Put(t.Context(), "leased", "v", clientv3.WithLease(session)))(t)
	snapshot := filepath.Join(t.TempDir(), "etcd.db")
	stream := must.Get(e.client.Snapshot(t.Context()))(t)
	must.OK(t, os.WriteFile(snapshot, must.Get(io.ReadAll(stream))(t), 0o600), stream.Close())

	// Earlier releases gave these files 16 digits.
	if r := cluster.Run(t, limit, "snapshot", "restore", snapshot, "--data-dir", t.TempDir()); !strings.Contains(r.Stderr, "--revision-digits 16") {
		t.Errorf("no note about 16 digits in %+v", r)
	}
	for _, command := range [][]string{
		{"snapshot", "restore", snapshot},
		{"rebuild", "--use", snapshot, "--force", "--yes", "--on", "new", "--"},
		{"import", "--from", e.killed(t)},
	} {
		earliest := apply.ShortClock.At(time.Now())
		m := created(t, command...)
		got := must.Get(connect(t, m.ClientURL).Get(t.Context(), "k"))(t).Header.Revision
		if latest := apply.ShortClock.At(time.Now()); got < earliest || got > latest {
			t.Errorf("%s: the revision is %d, but the clock went from %d to %d", command[0], got, earliest, latest)
		}
		m.Kill()
	}
}

// usualNotes matches what a restore prints also without a clock.
var usualNotes = regexp.MustCompile(`Note: the new cluster replaces that of the backup.*\n` +
	`|Note: this is a cluster of one member.*\nFor more members.*\n`)

// startWithClock starts the member that a command creates, and checks its revision. It returns the command's notes,
// except the usual ones.
func startWithClock(t *testing.T, command []string, clock string) (_ *cluster.Cluster, notes string) {
	t.Helper()
	c := cluster.Prepare(t, 1, "--downgrade-check-time=100ms")
	m := c.Members[0]
	r := cluster.Run(t, limit, slices.Concat(command, []string{"--data-dir", m.Dir, "--initial-advertise-peer-urls", m.PeerURL})...)
	if r.Code != 0 {
		t.Fatalf("%q: %+v", command, r)
	}
	earliest := apply.Clock(clock).At(time.Now())
	c.Start(t)
	got := must.Get(c.Etcd(t).Get(t.Context(), "a/1"))(t).Header.Revision
	if latest := apply.Clock(clock).At(time.Now()); got < earliest || got > latest {
		t.Errorf("the revision is %d, but the clock went from %d to %d", got, earliest, latest)
	}
	c.AwaitLevel(t)
	return c, usualNotes.ReplaceAllString(r.Stderr, "")
}

// wantQuotas checks that the quotas of snapshotWithQuotas are counted and enforced.
func wantQuotas(t *testing.T, c *client.Client) {
	t.Helper()
	want := []string{"-it's b/: 0 of 0 keys, 0 of 1048577 bytes", "a/: 1 of 1 keys, 68 of 0 bytes"}
	cluster.Eventually(t, limit, func() error {
		var got []string
		for _, q := range must.Get(c.Quotas(t.Context()))(t) {
			got = append(got, fmt.Sprintf("%s: %d of %d keys, %d of %d bytes", q.Prefix, q.Keys, q.MaxKeys, q.Bytes, q.MaxBytes))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("the quotas are %q, want %q", got, want)
		}
		return nil
	})
	if _, err := c.Put(t.Context(), "a/2", "v"); !errors.Is(err, errs.ErrPrefixQuota) {
		t.Errorf("a put beyond the quota: %v", err)
	}
}

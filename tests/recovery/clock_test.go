package recovery

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testlong"
	"github.com/coordd/coordd/tests/cluster"
)

// commandsWithQuotas returns the commands that create a member from data with two quotas. That of a/ is full.
func commandsWithQuotas(t *testing.T) map[string][]string {
	archive := t.TempDir()
	c := cluster.New(t, 1, "--backup-url", archive)
	c.AwaitLevel(t)
	own := c.Native(t)
	must.Get(own.SetQuota(t.Context(), "a/", client.QuotaLimits{Keys: 1}))(t)
	must.Get(own.SetQuota(t.Context(), "-it's b/", client.QuotaLimits{Bytes: 1<<20 + 1}))(t)
	must.Get(own.Put(t.Context(), "a/1", "old"))(t)
	revision := must.Get(own.Put(t.Context(), "a/1", "v"))(t).Header.Revision
	cluster.Eventually(t, limit, func() error {
		if r := cluster.Run(t, limit, "backup", "verify", archive); !strings.Contains(r.Stdout, fmt.Sprint("up to revision ", revision)) {
			return fmt.Errorf("the archive is behind: %+v", r)
		}
		return nil
	})
	snapshot := save(t, c.Members[0])
	c.Members[0].Stop()
	return map[string][]string{
		"snapshot": {"snapshot", "restore", snapshot},
		"archive":  {"backup", "restore", archive},
		"recover":  {"recover", "--force", "--from", c.Members[0].Dir},
	}
}

func TestClockAndQuotas(t *testing.T) {
	testlong.Skip(t)
	t.Parallel()
	for name, command := range commandsWithQuotas(t) {
		with := func(flags ...string) []string { return slices.Concat(command, flags) }
		for _, clock := range []string{"short", "long"} {
			t.Run(name+"/"+clock, func(t *testing.T) {
				digits := map[string]string{"short": "14", "long": "16"}[clock]
				c, notes := startWithClock(t, with("--revision-digits", digits), clock)
				if notes != "" {
					t.Errorf("notes in spite of --revision-digits: %s", notes)
				}
				wantQuotas(t, c.Native(t))
			})
		}
	}
}

// usualNotes matches what a restore or a recovery prints also without a clock.
var usualNotes = regexp.MustCompile(`Note: the new cluster replaces that of the backup.*\n` +
	`|Note: this is a cluster of one member.*\nFor more members.*\n` +
	`|Note: if the cluster has an archive(.*\n){3}Recover on only one machine.*\n$`)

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

// wantQuotas checks that the quotas of commandsWithQuotas are counted and enforced.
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

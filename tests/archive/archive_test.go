package archive

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

var (
	moments = flag.Int("moments", 5, "number of times to which a random history is restored")
	outage  = flag.Duration("outage", 3*time.Second, "time for which the bucket is down")
)

type listing struct {
	Periods []struct {
		Position, Origin, Predecessor string
		Fork                          bool
		AfterGap                      bool `json:"after_gap"`
	}
}

func list(t *testing.T, url string) (l listing) {
	t.Helper()
	run(t, &l, "backup", "list", url)
	return l
}

func TestAutoRestore(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "archive")
	identity, recipient := newIdentity(t)
	flags := []string{"--backup-url", dir, "--backup-restore", "--backup-recipients", recipient, "--backup-identity-file", identity}
	c := joined(t, flags...)
	start := func() {
		for _, m := range c.Members {
			must.OK(t, m.Start())
		}
	}
	var revision int64
	for life, want := range []string{"", "0", "1"} {
		must.OK(t, os.RemoveAll(dir+".away"))
		_ = os.Rename(dir, dir+".away") // it is missing at first
		start()
		awaitLog(t, "does not exist", c.Members...)
		must.OK(t, os.MkdirAll(dir+".away", 0o700))
		must.OK(t, os.Rename(dir+".away", dir))
		for _, m := range c.Members {
			must.OK(t, m.WaitReady(waitTimeout))
		}
		native := c.Native(t)
		if got, now := value(t, native, "life"); got != want || now <= revision {
			t.Fatalf("life %d begins with %q at revision %d, after %d", life, got, now, revision)
		}
		revision = put(t, native, "life", fmt.Sprint(life))
		if life == 1 { // one member that is lost joins the others
			wipe(t, c.Members[1])
			c.Start(t)
			if strings.Contains(c.Members[1].Log(), "restores them") {
				t.Error("a member has restored itself beside a running cluster")
			}
		}
		c.SameHash(t, waitTimeout)
		awaitArchived(t, c)
		wipe(t, c.Members...)
	}
	if p := list(t, dir).Periods; len(p) != 3 || p[0].Predecessor != "" || p[1].Predecessor != p[0].Origin || p[2].Predecessor != p[1].Origin {
		t.Errorf("periods: %+v", p)
	}

	for _, m := range c.Members { // without the identity
		all := m.Args()
		m.Use(cluster.Program(t), all[slices.Index(all, "--join"):len(all)-2]...)
	}
	start()
	awaitLog(t, "set --backup-identity-file", c.Members...)
	wipe(t, c.Members...)

	all := c.Members[0].Args()
	c.Members[0].Use(cluster.Program(t), all[slices.Index(all, "--join"):slices.Index(all, "--backup-restore")]...)
	start()
	awaitLog(t, "differ in --backup-restore", c.Members[0])
}

// A founder that has lost its disk must not displace the members that were added later.
func TestLoneFounderOfAGrownCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 3, "--backup-url", dir)
	awaitArchived(t, c)
	c.Kill()
	refused(t, "has 3 voters", append(cluster.NewMember(t, "m").Args(), "--backup-url", dir, "--backup-restore")...)
}

func TestEmptyStartByMistake(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 1, "--backup-url", dir)
	m, native := c.Members[0], c.Native(t)
	put(t, native, "k", "precious")
	awaitArchived(t, c)
	wipe(t, m)
	first := list(t, dir).Periods[0]
	refused(t, "name the one above it", "backup", "list", filepath.Join(dir, first.Origin))

	beginEmpty(t, c, dir)
	awaitOutput(t, "archive-shared", "doctor", "-w", "json", "--endpoints", m.ClientURL)
	wipe(t, m)
	refused(t, "several clusters", "backup", "verify", dir, "--latest")
	restoreArchive(t, m, dir, "--position", first.Position)
	c.Start(t)
	put(t, native, "k", "later")
	awaitArchived(t, c)
	wipe(t, m)
	m.Use(cluster.Program(t), "--backup-restore")
	c.Start(t)
	if got, _ := value(t, native, "k"); got != "later" {
		t.Errorf("got %q", got)
	}
}

func TestRestoreThreeMembers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 3, "--backup-url", dir)
	awaitArchived(t, c)
	native := c.Native(t)
	good := put(t, native, "app/a", "good")
	time.Sleep(2100 * time.Millisecond)
	at := time.Now().Format(time.RFC3339Nano)
	put(t, native, "app/a", "bad")
	last := put(t, native, "app/b", "bad")
	_, err := native.Compact(limited(t), last)
	must.OK(t, err)
	awaitArchived(t, c)

	revert := []string{"revert", "app/", "--prefix", "--from-backup", dir, "--at", at, "--endpoints", c.Members[0].ClientURL}
	if out := run(t, nil, append(revert, "--only-missing", "--yes")...); !strings.Contains(out, "Left out: 2 keys") {
		t.Errorf("with --only-missing:\n%s", out)
	}
	_, line, _ := strings.Cut(run(t, nil, append(revert, "--dry-run")...), "To make these changes:")
	if !strings.Contains(line, "--position=") || strings.Contains(line, "--at") {
		t.Errorf("the printed command is %s", line)
	}
	run(t, nil, append(strings.Fields(line)[1:], "--yes")...)
	a, _ := value(t, native, "app/a")
	if b, _ := value(t, native, "app/b"); a != "good" || b != "" {
		t.Errorf("after the revert: %q and %q", a, b)
	}

	put(t, native, "app/a", "worse")
	wipe(t, c.Members...)
	file, selection := filepath.Join(t.TempDir(), "backup.db"), []string{"--at", at}
	for range 2 { // The printed position selects the same state.
		var printed struct {
			Revision int64
			Position string
		}
		run(t, &printed, append([]string{"backup", "restore", dir, "--to-snapshot", file}, selection...)...)
		if selection = []string{"--position", printed.Position}; printed.Revision != good {
			t.Errorf("restored revision %d, want %d", printed.Revision, good)
		}
	}
	restoreAll(t, c, file)
	c.Start(t)
	if got, revision := value(t, native, "app/a"); got != "good" || revision <= last+3 {
		t.Errorf("after the restore: %q at revision %d", got, revision)
	}
	c.SameHash(t, waitTimeout)

	run(t, nil, "snapshot", "verify", file)
	refused(t, "use `coordd rebuild`", "backup", "restore", dir)
	if !testing.Short() {
		run(t, nil, append([]string{"backup", "restore", dir, "--to-snapshot", file, "--for-etcd", "3.6"}, selection...)...)
		if r := cluster.RunCommand(t, waitTimeout, testenv.Etcd(t, "3.6", "etcdutl"), "snapshot", "restore", file, "--data-dir", t.TempDir()); r.Code != 0 {
			t.Errorf("etcdutl: %s", r.Stderr)
		}
	}
}

func TestCopyForksTheArchive(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 1, "--backup-url", dir)
	m, native := c.Members[0], c.Native(t)
	put(t, native, "k", "common")
	awaitArchived(t, c)
	m.Stop()
	must.OK(t, os.CopyFS(m.Dir+".copy", os.DirFS(m.Dir)))
	c.Start(t)
	put(t, native, "k", "original")
	awaitArchived(t, c)
	wipe(t, m)
	original := list(t, dir).Periods[0].Position

	must.OK(t, os.Rename(m.Dir+".copy", m.Dir))
	c.Start(t)
	for range 5 {
		put(t, native, "k", "copy")
	}
	awaitOutput(t, "archive-fork", "doctor", "-w", "json", "--endpoints", m.ClientURL)
	awaitArchived(t, c)
	refused(t, "has a fork", "backup", "restore", dir, "--to-snapshot", filepath.Join(t.TempDir(), "db"))
	refused(t, "has a fork", "backup", "verify", dir)
	revert := []string{"revert", "k", "--from-backup", dir, "--position", original, "--dry-run", "--endpoints", m.ClientURL}
	if out := run(t, nil, revert...); !strings.Contains(out, "+ original") {
		t.Errorf("the original side has:\n%s", out)
	}
	run(t, nil, "backup", "choose", dir, "--position", original)
	if out := run(t, nil, "backup", "verify", dir, "--latest"); !strings.Contains(out, original) {
		t.Errorf("after the choice of %s:\n%s", original, out)
	}
	for _, p := range list(t, dir).Periods {
		if p.Position != original {
			run(t, nil, "backup", "choose", dir, "--position", p.Position)
		}
	}
	m.Stop() // a start checks the archive at once
	c.Start(t)
	awaitOutput(t, "Archive:      works", "status", "--endpoints", m.ClientURL)
	run(t, nil, "backup", "delete", dir, "--position", original)
	run(t, nil, revert...)
	run(t, nil, "backup", "delete", dir, "--position", original, "--yes")
	run(t, nil, "backup", "verify", dir)
	refused(t, "does not have the restore point", revert...)
	refused(t, "add --force", "backup", "delete", dir, "--position", func() string { m.Stop(); return list(t, dir).Periods[0].Position }(), "--yes")
}

func TestDamagedObject(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 1, "--backup-url", dir)
	awaitArchived(t, c)
	native := c.Native(t)
	good := put(t, native, "k", "1")
	awaitArchived(t, c)
	put(t, native, "k", "2")
	c.Members[0].Stop() // archives that
	logs, err := filepath.Glob(dir + "/*/log/*")
	must.OK(t, err)
	newest := logs[len(logs)-1]
	must.OK(t, os.Truncate(newest, 100))
	to := filepath.Join(t.TempDir(), "data")
	refused(t, newest+" is damaged", "backup", "verify", dir)
	refused(t, newest+" is damaged", "backup", "restore", dir, "--to-snapshot", to)
	run(t, nil, "backup", "restore", dir, "--to-snapshot", to, "--rev", fmt.Sprint(good))
}

func TestEarlierSnapshotReplacesADamagedOne(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	identity, recipient := newIdentity(t)
	c := cluster.New(t, 1, "--backup-url", dir)
	awaitArchived(t, c)
	last, m := put(t, c.Native(t), "k", "v"), c.Members[0]
	m.Stop()
	m.Use(cluster.Program(t), "--backup-recipients", recipient) // makes a snapshot due
	c.Start(t)
	awaitLog(t, "wrote a snapshot", m)
	m.Kill()
	bases, err := filepath.Glob(dir + "/*/base/*")
	must.OK(t, err)
	must.OK(t, os.Truncate(bases[1], 100))
	refused(t, bases[1]+" is damaged", "backup", "verify", dir, "--latest", "--identity-file", identity)
	out := run(t, nil, "backup", "restore", dir, "--identity-file", identity, "--to-snapshot", filepath.Join(t.TempDir(), "db"))
	if !strings.Contains(out, bases[1]+" is damaged") || !strings.Contains(out, fmt.Sprint("up to revision ", last)) {
		t.Errorf("got %s", out)
	}
}

func TestBucketDown(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	b := newBucket(t)
	c := cluster.New(t, 3, "--backup-url", b.url, "--auto-compaction-mode", "revision", "--auto-compaction-retention", "1000")
	native, noise := c.Native(t), make([]byte, 1<<20)
	for i := range 20 { // a snapshot in several parts, for the next leader
		_, _ = rand.Read(noise)
		put(t, native, fmt.Sprint("large", i), string(noise))
	}
	awaitArchived(t, c)
	b.down.Store(true)
	var last int64
	for end := time.Now().Add(*outage); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		last = put(t, native, "k", string(noise[:10_000]))
	}
	endpoints := "--endpoints=" + strings.Join(c.Endpoints(), ",")
	awaitOutput(t, "Archive:      fails", "status", endpoints)
	awaitOutput(t, "cannot write the archive", "doctor", endpoints)
	leader := c.Leader(t)
	t.Logf("%s holds %.0f MB", leader.Name, leader.Metrics(t)["coordd_wal_held_bytes"].GetMetric()[0].GetGauge().GetValue()/1e6)
	_, recipient := newIdentity(t)
	leader.Kill()
	b.down.Store(false)
	awaitArchived(t, c)
	var printed struct{ Verified []struct{ Revision int64 } }
	if run(t, &printed, "backup", "verify", b.url); len(printed.Verified) != 1 || printed.Verified[0].Revision != last {
		t.Errorf("the archive has %+v, want one window up to revision %d", printed, last)
	}

	c.Kill()
	for _, m := range c.Members { // other recipients make a snapshot due
		m.Use(cluster.Program(t), "--backup-recipients", recipient)
	}
	c.Start(t)
	awaitLog(t, "wrote a snapshot to the archive", c.Members...)
	cluster.Eventually(t, waitTimeout, func() error {
		before := b.requests.Load()
		if time.Sleep(3 * time.Second); b.requests.Load() != before {
			return fmt.Errorf("an idle cluster makes requests")
		}
		return nil
	})
	awaitOutput(t, "partly encrypted", "backup", "list", b.url)
	m := c.Members[0]
	m.Kill()
	m.Use(cluster.Program(t))
	m.Restart(t)
	awaitOutput(t, "would write unencrypted data", "doctor", "-w", "json", endpoints)
	awaitOutput(t, "archive-differs", "doctor", "-w", "json", endpoints)
}

func TestWrongSettings(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	withoutCA, _, _ := strings.Cut(b.url, "&ca=")
	for want, c := range map[string]struct{ url, env string }{
		"the bucket missing does not exist": {strings.Replace(b.url, "backups", "missing", 1), "A=1"},
		"add ca=FILE":                       {withoutCA, "A=1"},
		"correct AWS_ACCESS_KEY_ID":         {b.url, "AWS_ACCESS_KEY_ID=" + secretKey},
		"correct AWS_SECRET_ACCESS_KEY":     {b.url, "AWS_SECRET_ACCESS_KEY=wrong-" + secretKey},
	} {
		m := cluster.NewMember(t, "m")
		// A first start would wait for the bucket.
		m.Restart(t)
		m.Stop()
		m.Use(cluster.Program(t), "--backup-url", c.url)
		m.Launch = func(cmd *exec.Cmd) (func(), error) { cmd.Env = append(cmd.Env, c.env); return func() {}, nil }
		m.Restart(t)
		awaitLog(t, want, m)
		awaitOutput(t, want, "doctor", "-w", "json", "--endpoints", m.ClientURL)
		if m.Kill(); strings.Contains(m.Log(), secretKey) {
			t.Errorf("%s: the log has the secret", want)
		}
	}
}

func TestSecretsInFlags(t *testing.T) {
	t.Parallel()
	m := cluster.NewMember(t, "m")
	for want, flags := range map[string][]string{
		"must not contain credentials": {"--backup-url", "s3://key:" + secretKey + "@backups"},
		"may have the parameters":      {"--backup-url", "s3://backups?secret=" + secretKey},
		"must be age public keys":      {"--backup-url", t.TempDir(), "--backup-recipients", "AGE-SECRET-KEY-" + secretKey},
		"must name a file":             {"--backup-url", t.TempDir(), "--backup-identity-file", "AGE-SECRET-KEY-" + secretKey},
		"need --backup-url":            {"--backup-restore"},
		"needs --join and --expect":    {"--backup-url", t.TempDir(), "--backup-restore", "--initial-cluster", "m=" + m.PeerURL + ",n=http://127.0.0.1:1"},
	} {
		refused(t, want, append(m.Args(), flags...)...)
	}
	refused(t, "must not contain credentials", "backup", "list", "s3://key:"+secretKey+"@backups")
}

package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/cmd/coordd/local"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// localCluster is a running coordd cluster of three members.
type localCluster struct {
	t    *testing.T
	dir  string
	base int
	out  *output
}

// newLocalCluster chooses the ports, and a directory whose path is too long for the address of a socket.
func newLocalCluster(t *testing.T) *localCluster {
	testenv.SkipLong(t)
	dir := filepath.Join(t.TempDir(), strings.Repeat("long,", 30))
	return &localCluster{t: t, dir: dir, base: testport.Reserve(t, 22)}
}

func (c *localCluster) line() string {
	return fmt.Sprintf("cluster --data-dir %s --base-port %d --unsafe-no-fsync ", c.dir, c.base)
}

func (c *localCluster) start(flags string) *localCluster {
	c.out = serving(c.t, c.line()+flags, "Interrupt with ^C")
	return c
}

// does runs a sub-command of cluster, and checks that its output matches a pattern.
func (c *localCluster) does(line, pattern string) []string {
	c.t.Helper()
	out := succeeds(c.t, "cluster "+line+" --data-dir "+c.dir)
	found := regexp.MustCompile(pattern).FindStringSubmatch(out)
	if found == nil {
		c.t.Fatalf("cluster %s: want %s, got\n%s", line, pattern, out)
	}
	return found
}

func (c *localCluster) refuses(line, want string) {
	c.t.Helper()
	failsWith(c.t, "cluster "+line+" --data-dir "+c.dir, want)
}

// at returns the flags for a client of some members.
func (c *localCluster) at(members ...int) string {
	var endpoints []string
	for _, m := range members {
		endpoints = append(endpoints, fmt.Sprint("127.0.0.1:", c.base+10*(m-1)))
	}
	return " --endpoints " + strings.Join(endpoints, ",") + patiently
}

// has checks the value of the key k on each member.
func (c *localCluster) has(value string) {
	c.t.Helper()
	for m := 1; m <= 3; m++ {
		if got := succeeds(c.t, "get k --print-value-only"+c.at(m)); got != value+"\n" {
			c.t.Errorf("m%d has %q, want %q", m, got, value)
		}
	}
}

func TestClusterExplainsTypingMistakes(t *testing.T) {
	for line, want := range map[string]struct {
		code int
		text string
	}{
		"choas":               {1, "did you mean chaos?"},
		"status":              {1, "`coordd status`"},
		"--bad":               {1, "unknown flag"},
		"chaos 15s":           {128, "--for"},
		"chaos --duration 1s": {128, "--help"},
		"kill m1 --bad":       {128, "unknown flag"},
	} {
		code, _, text := exec(t, nil, strings.Fields("cluster "+line)...)
		if code != want.code || !strings.Contains(text, want.text) {
			t.Errorf("cluster %s: exit %d: %s; want %v", line, code, text, want)
		}
	}
}

func TestClusterFaults(t *testing.T) {
	c, wals := newLocalCluster(t), t.TempDir()
	c.refuses("kill m1", "no local cluster of this user runs in "+c.dir)
	c.start("--wal-dir " + wals)
	c.refuses("kill ../m1", "name one from m1 to m3, or leader")
	if code, _, text := exec(t, nil, "cluster", "wipe", "", "--data-dir", c.dir); code != 1 {
		t.Errorf("an empty name: exit %d: %s", code, text)
	}
	c.refuses("restore", "without an archive")

	killed := c.does("kill leader", `^Killed (m\d), the leader\. To start it again: .* cluster start m\d --data-dir`)[1]
	succeeds(t, "put k 1"+c.at(1, 2, 3))
	c.refuses("stop "+killed, "does not run")
	c.does("start", "^Started "+killed+`\.\n$`)
	c.has("1")

	c.does("pause m1", "^Paused m1")
	c.refuses("start m1", "is paused")
	c.refuses("wipe m2", "no working quorum")
	succeeds(t, "put k 2"+c.at(2))
	c.does("resume m2", "^m2 was not paused")
	c.does("resume", "^Resumed m1")
	c.does("stop m2", "^Stopped m2")
	c.does("wipe m2", "^Wiped m2")
	for path, kept := range map[string]bool{
		c.dir + "/m2": false, wals + "/m2.wal": false,
		c.dir + "/m3": true, wals + "/m3.wal": true, c.dir + "/m2.log": true,
	} {
		if _, err := os.Stat(path); (err == nil) != kept {
			t.Errorf("%s after the wipe: %v", path, err)
		}
	}
	c.does("start m2", "^Started m2")
	c.has("2")
	c.out.wait(t, "Wiped m2", 1, nil)
}

// The members whose own ports are free would join the server that has the other ports, and cost it its quorum.
func TestClusterStartsNoMemberIfAPortIsTaken(t *testing.T) {
	c := newLocalCluster(t)
	other := must.Get(net.Listen("tcp", fmt.Sprint("127.0.0.1:", c.base+1)))(t)
	defer other.Close()
	failsWith(t, c.line(), "choose other ports with --base-port")
	if started := must.Get(filepath.Glob(filepath.Join(c.dir, "m?.log")))(t); len(started) > 0 {
		t.Errorf("members were started: %v", started)
	}
}

// Doctor advises removing a member whose disk is lost, and adding a new one.
func TestClusterOutlivesARemovedMember(t *testing.T) {
	c := newLocalCluster(t).start("--heartbeat-interval 50 --election-timeout 500")
	for limit := time.Now().Add(time.Minute); ; { // A young cluster may refuse the change.
		if code, _, text := exec(t, nil, strings.Fields("member remove m3"+c.at(1))...); code == 0 {
			break
		} else if time.Now().After(limit) {
			t.Fatal(text)
		}
	}
	c.out.wait(t, "member m3 was removed", 1, nil)
	c.refuses("start m3", "cluster wipe m3")
	c.does("wipe m3", "^Wiped m3")
	c.does("start m3", "^Started m3")
	succeeds(t, "put k 1"+c.at(3))
}

func TestClusterRestore(t *testing.T) {
	archive, wals := filepath.Join(t.TempDir(), "archive"), t.TempDir()
	c := newLocalCluster(t).start("--backup-upload-interval 50ms --backup-url " + archive + " --wal-dir " + wals)
	archived := func(revision string) {
		for limit := time.Now().Add(time.Minute); ; {
			if code, _, text := exec(t, nil, "backup", "verify", archive, "--rev", revision); code == 0 {
				return
			} else if time.Now().After(limit) {
				t.Fatal(text)
			}
		}
	}
	archived("1")
	succeeds(t, "put k right"+c.at(1))
	succeeds(t, "put k wrong"+c.at(1))
	archived("3")
	c.refuses("restore --rev 99", "99")
	c.has("wrong")

	c.does("kill m3", "^Killed")
	// Of an earlier restore, the user has deleted the former data, but not their WALs.
	must.OK(t, os.MkdirAll(filepath.Join(wals, "before-restore-1", "m1.wal"), 0o700))
	c.does("restore --rev 2", `^Restored revision 2\b.*/before-restore-2, and their WALs in .*/before-restore-2\.\n$`)
	c.has("right")
	must.Get(os.Stat(filepath.Join(c.dir, "before-restore-2", "m3", "member")))(t)
	if left := must.Get(filepath.Glob(filepath.Join(c.dir, "*.part")))(t); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// This runs one short seed, with a secret, beside a key that must stay as it is.
func TestClusterChaos(t *testing.T) {
	c, secret := newLocalCluster(t), filepath.Join(t.TempDir(), "s")
	succeeds(t, "secret new "+secret)
	c.start("--secret-file " + secret)
	all := c.at(1, 2, 3) + " --secret-file " + secret
	succeeds(t, "put /coordd-chaos/mine 1"+all)
	c.does("chaos --for 1ms --seed 1",
		`(?m)^ +[\d.]+ s  \w+ m\d.* writes paused for \d+ ms\n`+
			`ok  writes: all [1-9].*\nok  watch: [1-9].*\nok  lock: .* [1-9]`)

	// The second run is interrupted during a fault.
	out, _, stop := background(t, "cluster", "chaos", "--for", "1h", "--seed", "2", "--data-dir", c.dir)
	c.out.wait(t, ". To ", 2, nil)
	if code := stop(); code != interrupted || strings.Count(out.String(), "\nok  ") != 3 ||
		!strings.Contains(out.String(), " s of 1h0m0s. The checks cover only that time.\nok  ") {
		t.Errorf("ended with %d:\n%s", code, out)
	}
	c.does("start", "^No member needs")
	c.does("resume", "^No member needs")
	if got := succeeds(t, "get / --prefix"+all); got != "/coordd-chaos/mine\n1\n" {
		t.Errorf("the keys afterwards:\n%s", got)
	}
}

// If chaos is killed, its connection ends during a fault.
func TestClusterUndoesAnAbandonedFault(t *testing.T) {
	c := newLocalCluster(t).start("")
	ctx, cancel := context.WithCancel(t.Context())
	var sender sync.WaitGroup
	sender.Go(func() {
		fault := local.Request{Action: "kill", Member: "m1", Undo: "start", Lasts: time.Second}
		_, _ = local.Do(ctx, c.dir, fault) // It is canceled.
	})
	c.out.wait(t, "Killed m1", 1, nil)
	cancel()
	sender.Wait()
	c.out.wait(t, "Started m1", 1, nil)
	succeeds(t, "put k 1"+c.at(1))
}

// Each flag of a member that doctor names is one of coordd cluster, or cannot be advised there.
func TestClusterTakesTheFlagsThatDoctorAdvises(t *testing.T) {
	notThere := strings.Fields(`join expect initial-cluster initial-cluster-state force-new-cluster replica
		advertise-client-urls listen-peer-urls cert-file key-file trusted-ca-file peer-cert-file peer-client-cert-file
		peer-cert-allowed-cn auto-tls leader-priority refuse-when-slow config-file rebuild name`)
	cluster, member, found := newCluster(nil, nil), embed.Flags(), 0
	for _, path := range must.Get(filepath.Glob("../../doctor/*.go"))(t) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		for _, flag := range regexp.MustCompile(`--[a-z-]+`).FindAllString(string(must.Get(os.ReadFile(path))(t)), -1) {
			if name := flag[2:]; member.Lookup(name) != nil && !slices.Contains(notThere, name) {
				if found++; cluster.Flag(name) == nil {
					t.Errorf("%s names %s: add it to passedFlags", path, flag)
				}
			}
		}
	}
	if found == 0 {
		t.Error("doctor names no flag")
	}
	dir := filepath.Join(t.TempDir(), "new")
	failsWith(t, "cluster --auto-compaction-retention soon --data-dir "+dir, "--auto-compaction-retention")
	if _, err := os.Stat(dir); err == nil {
		t.Error("a refused run has created its directory")
	}
}

// The data are deleted, but not the snapshots. The command names the steps that work for a local cluster.
func TestClusterAgainBesideItsSnapshots(t *testing.T) {
	testenv.SkipLong(t)
	c, backups := newLocalCluster(t), filepath.Join(t.TempDir(), "backups")
	line := c.line() + "--backup-interval 1s --backup-keep 1000 --backup-dir " + backups
	out, done, stop := background(t, strings.Fields(line)...)
	defer stop()
	out.wait(t, "Interrupt with ^C", 1, done)
	succeeds(t, "put k kept"+c.at(1))
	var saved []string
	testbed.Eventually(t, "a snapshot", func() error {
		if saved, _ = filepath.Glob(filepath.Join(backups, "*Z-2.db")); len(saved) == 0 {
			return os.ErrNotExist
		}
		return nil
	})
	stop()
	must.OK(t, os.RemoveAll(c.dir))

	out, done, stop = backgroundWith(true, strings.Fields(line))
	defer stop()
	out.wait(t, "move "+backups+" away", 1, done)
	must.OK(t, os.Rename(backups, backups+".old"))
	out.wait(t, "Interrupt with ^C", 1, nil)
	succeeds(t, "revert --all --yes --from-snapshot "+filepath.Join(backups+".old", filepath.Base(saved[0]))+c.at(1))
	c.has("kept")
}

// A cluster that has lost its quorum never becomes ready, and that is when it needs a restore.
func TestClusterRestoreWithoutQuorum(t *testing.T) {
	c, archive := newLocalCluster(t), t.TempDir()
	line := c.line() + "--backup-upload-interval 50ms --backup-url " + archive
	out, done, stop := background(t, strings.Fields(line)...)
	defer stop()
	out.wait(t, "Interrupt with ^C", 1, done)
	succeeds(t, "put k kept"+c.at(1))
	succeedsSoon(t, "backup verify --rev 2 "+archive)
	stop()
	must.OK(t, os.RemoveAll(filepath.Join(c.dir, "m1")))
	must.OK(t, os.RemoveAll(filepath.Join(c.dir, "m2")))

	out = serving(t, line, "m3  clients")
	succeedsSoon(t, "cluster restore --data-dir "+c.dir)
	out.wait(t, "Interrupt with ^C", 1, nil)
	c.has("kept")

	c.does("kill m1", "^Killed")
	t.Chdir(c.dir)
	others := fmt.Sprintf("--endpoints 127.0.0.1:%d,127.0.0.1:%d", c.base+10, c.base+20)
	failsWith(t, fmt.Sprint("get k --endpoints 127.0.0.1:", c.base), others)
}

// succeedsSoon repeats a command line until it succeeds.
func succeedsSoon(t *testing.T, line string) {
	t.Helper()
	for limit := time.Now().Add(time.Minute); ; {
		code, _, text := exec(t, nil, strings.Fields(line)...)
		if code == 0 {
			return
		}
		if time.Now().After(limit) {
			t.Fatalf("%s: exit %d: %s", line, code, text)
		}
	}
}

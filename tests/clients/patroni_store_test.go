package clients

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

// victim is the index of the member that refuses calls.
const victim = 2

// TestPatroniStore points Patroni's store layer at a member that refuses calls, in one state after another. Patroni
// must keep its lease and write its position each time.
func TestPatroniStore(t *testing.T) {
	t.Parallel()
	needPatroni(t)
	site := faults.NewSite(t, 3, victim, "--bcrypt-cost", "4")
	store, m := site.Cluster, site.Cluster.Members[victim]
	primary := startPrimary(t, "main", map[string]any{"hosts": hosts(store)})
	links := func(t *testing.T, rule faults.Rule) {
		set := func(rule faults.Rule) {
			for _, other := range store.Members[:victim] {
				site.Network.Set(m.Name, other.Name, rule)
				site.Network.Set(other.Name, m.Name, rule)
			}
		}
		set(rule)
		t.Cleanup(func() { set(faults.Rule{}) })
	}
	state := func(name string, test func(t *testing.T)) {
		if !t.Run(name, test) {
			t.FailNow()
		}
		store.Start(t)
		awaitAnswer(t, m, putPath, "k", `"revision"`)
	}

	state("hanging disk", func(t *testing.T) {
		hang(t, site, victim)
		primary.survives(t, m)
	})
	state("full disk", func(t *testing.T) {
		fillWithOtherFiles(t, site.Small, m)
		others := store.Native(t, 0, 1)
		cluster.Eventually(t, limit, func() error {
			must.Get(others.Put(t.Context(), "large", strings.Repeat("v", 256<<10)))(t)
			if !m.Running() { // as a service manager would
				m.Kill()
				must.OK(t, m.Start())
			}
			if !m.WaitsForSpace() {
				return errors.New("the member does not wait for space")
			}
			return nil
		})
		awaitAnswer(t, m, putPath, "k", "this member is not ready")
		primary.survives(t, m)
	})
	state("cut off", func(t *testing.T) {
		links(t, faults.Rule{Cut: true})
		awaitAnswer(t, m, "/v3/maintenance/status", "k", "no leader answers this member")
		primary.do(t, "renew", m) // the member lets calls wait for seconds, so one is enough
	})
	state("not heard by the leader", func(t *testing.T) {
		for _, other := range store.Members[:victim] {
			site.Network.Set(m.Name, other.Name, faults.Rule{Cut: true})
			defer site.Network.Set(m.Name, other.Name, faults.Rule{})
		}
		// While heartbeats reach the member, it refuses at once. Otherwise it is cut off as above.
		awaitAnswer(t, m, "/v3/maintenance/status", "k", "the network between")
		primary.do(t, "renew", m)
	})
	state("stopping", func(t *testing.T) {
		m.Signal(syscall.SIGTERM)
		for running := true; running; {
			running = m.Running()
			primary.survives(t, m)
		}
	})
	state("waiting at its start", func(t *testing.T) {
		m.Kill()
		links(t, faults.Rule{Cut: true})
		must.OK(t, m.Start())
		awaitAnswer(t, m, putPath, "k", "this member is not ready")
		primary.survives(t, m)
	})
	state("being repaired", func(t *testing.T) {
		key := damageableKey(t, store)
		links(t, faults.Rule{Delay: 10 * time.Millisecond, Chunk: 1 << 10}) // so that the repair takes a minute
		damage(t, m, key)
		awaitAnswer(t, m, "/v3/kv/range", key, "are being replaced")
		primary.survives(t, m)
	})
	state("alarm CORRUPT", func(t *testing.T) {
		alarm := func(action rpcpb.AlarmRequest_AlarmAction) {
			body := fmt.Sprintf(`{"action": %d, "alarm": "CORRUPT", "memberID": 1}`, action)
			cluster.Eventually(t, limit, func() error { return expectAnswer(t, store.Members[0], "/v3/maintenance/alarm", body, `"header"`) })
		}
		alarm(rpcpb.AlarmRequest_ACTIVATE)
		defer alarm(rpcpb.AlarmRequest_DEACTIVATE)
		awaitAnswer(t, m, putPath, "k", "corrupt cluster")
		primary.do(t, "renew", m) // no member takes writes
	})
	state("learner", func(t *testing.T) {
		learner := site.NewMember(t, "m4", "--initial-cluster-state", "existing")
		etcd, initial := store.Etcd(t), "m4="+learner.Advertised
		var id uint64
		cluster.Eventually(t, limit, func() error {
			added, err := etcd.MemberAddAsLearner(t.Context(), []string{learner.Advertised})
			if err == nil {
				id = added.Member.ID
			}
			return err
		})
		for _, voter := range store.Members {
			initial += "," + voter.Name + "=" + voter.Advertised
		}
		learner.Use(cluster.Program(t), "--initial-cluster", initial)
		must.OK(t, learner.Start())
		awaitAnswer(t, learner, putPath, "k", "not supported for learner")
		primary.survives(t, learner)
		must.Get(etcd.MemberRemove(t.Context(), id))(t)
	})

	t.Run("standing aside", func(t *testing.T) {
		m.Kill()
		must.OK(t, os.RemoveAll(m.Dir))
		m.Use(cluster.Program(t), "--initial-cluster", m.Name+"="+m.Advertised) // another cluster at the same address
		func() {
			for _, other := range store.Members[:victim] { // otherwise it would not bootstrap
				site.Network.Set(other.Name, m.Name, faults.Rule{Cut: true})
				defer site.Network.Set(other.Name, m.Name, faults.Rule{})
			}
			store.Start(t)
		}()
		awaitAnswer(t, m, "/v3/kv/range", "k", "this member is not ready")
		if quarantined := m.Metrics(t)["coordd_stands_aside"].GetMetric(); len(quarantined) != 1 || quarantined[0].GetGauge().GetValue() != 1 {
			t.Fatal("the member refuses for another reason")
		}
		primary.survives(t, m)
	})
	t.Run("token that the other members do not know", func(t *testing.T) {
		for _, args := range [][]string{{"user", "add", "root:secret"}, {"user", "grant-role", "root", "root"}, {"auth", "enable"}} {
			run(t, cluster.Program(t), append(args, "--endpoints", store.Members[0].ClientURL, "--command-timeout", "1m")...)
		}
		user := startPrimary(t, "secure", map[string]any{"hosts": hosts(store), "username": "root", "password": "secret", "use_proxies": true})
		user.do(t, "stale", m)
		user.survives(t, m)
	})
}

// farVariable is set in the process that runs TestPatroniStoreAtSlowMember in a network namespace.
const farVariable = "COORDD_TEST_FAR_CLIENTS"

// TestPatroniStoreAtSlowMember is TestPatroniStore for --refuse-when-slow. A slow member serves its own machine, so the
// test runs in a network namespace in which all connections come from an address that no interface has.
func TestPatroniStoreAtSlowMember(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	needPatroni(t)
	ip := program(t, "ip", "iproute2")
	if err := faults.CanSlow(); err != nil {
		unable(t, "cannot slow down a disk:", err)
	}
	if os.Getenv(farVariable) == "" {
		cmd := command(t, must.Get(os.Executable())(t), "-test.run", "^"+t.Name()+"$")
		cmd.Env, cmd.SysProcAttr.Cloneflags = append(os.Environ(), farVariable+"=1"), syscall.CLONE_NEWNET
		if out, err := cmd.CombinedOutput(); errors.Is(err, os.ErrPermission) {
			unable(t, "needs root for a network namespace:", err)
		} else if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	run(t, ip, "link", "set", "lo", "up")
	run(t, ip, "route", "add", "local", "192.0.2.1", "dev", "lo")
	run(t, ip, "route", "replace", "local", "127.0.0.1", "dev", "lo", "src", "192.0.2.1")
	disk := new(faults.Disk)
	t.Cleanup(disk.Wait)
	store := cluster.Prepare(t, 3, "--refuse-when-slow")
	m := store.Members[victim]
	m.Launch = disk.Launch
	store.Start(t)
	primary := startPrimary(t, "main", map[string]any{"hosts": hosts(store)})
	disk.Slow(500 * time.Millisecond)
	awaitAnswer(t, m, putPath, "k", "--refuse-when-slow")
	primary.survives(t, m)
}

// needPatroni skips the test unless Debian's Python has the store layer of Patroni.
func needPatroni(t *testing.T) {
	t.Helper()
	if command(t, debianPython, "-c", "import patroni.dcs.etcd3").Run() != nil {
		missing(t, "the Debian packages patroni and python3-etcd")
	}
}

// hosts returns the setting of Patroni that names all members.
func hosts(store *cluster.Cluster) string {
	return strings.ReplaceAll(strings.Join(store.Endpoints(), ","), "http://", "")
}

// storeLayer is a process of python/primary.py.
type storeLayer struct {
	in  io.Writer
	out *bufio.Scanner
	log string // path
}

// startPrimary starts python/primary.py, and waits until it has the leader key of a group.
func startPrimary(t *testing.T, scope string, settings map[string]any) *storeLayer {
	t.Helper()
	cmd := command(t, debianPython, "python/primary.py", scope, string(must.Get(json.Marshal(settings))(t)))
	log := must.Get(os.Create(filepath.Join(t.TempDir(), "log")))(t)
	defer log.Close()
	cmd.Stderr = log
	p := &storeLayer{must.Get(cmd.StdinPipe())(t), bufio.NewScanner(must.Get(cmd.StdoutPipe())(t)), log.Name()}
	must.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test has killed it
	p.await(t, "start")
	return p
}

// await waits until the process has succeeded with a step.
func (p *storeLayer) await(t *testing.T, step string) {
	t.Helper()
	if !p.out.Scan() {
		t.Fatalf("Patroni has failed to %s:\n%s", step, cluster.Tail(string(must.Get(os.ReadFile(p.log))(t)), 40))
	}
}

// do runs a command of python/primary.py at a member.
func (p *storeLayer) do(t *testing.T, command string, m *cluster.Member) {
	t.Helper()
	_, _ = fmt.Fprintln(p.in, command, m.ClientURL) // await reports the end of the process
	p.await(t, command+" at "+m.ClientURL)
}

// survives expects that Patroni renews its lease and writes its position, although it begins both at m.
func (p *storeLayer) survives(t *testing.T, m *cluster.Member) {
	t.Helper()
	p.do(t, "renew", m)
	p.do(t, "write", m)
}

const putPath = "/v3/kv/put"

// awaitAnswer repeats a call for a key until the response of m contains text.
func awaitAnswer(t *testing.T, m *cluster.Member, path, key, text string) {
	t.Helper()
	body := fmt.Sprintf(`{"key": %q}`, base64.StdEncoding.EncodeToString([]byte(key)))
	cluster.Eventually(t, limit, func() error { return expectAnswer(t, m, path, body, text) })
}

// expectAnswer calls m as an ordinary HTTP client. It returns an error unless the response is complete and contains
// text.
func expectAnswer(t *testing.T, m *cluster.Member, path, body, text string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	req := must.Get(http.NewRequestWithContext(ctx, http.MethodPost, m.ClientURL+path, strings.NewReader(body)))(t)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err == nil && !bytes.Contains(got, []byte(text)) {
		err = fmt.Errorf("%s answers %s with %.300s, want %q", m.Name, path, got, text)
	}
	return err
}

// hang makes the disk of a member hang until the test ends, and waits until the member refuses calls.
func hang(t *testing.T, site *faults.Site, member int) {
	t.Helper()
	if site.Disks == nil {
		unable(t, "this kernel cannot make a disk hang")
	}
	t.Cleanup(site.Disks[member].Hang())
	awaitAnswer(t, site.Cluster.Members[member], putPath, "k", "not ready: the disk with")
}

// fillWithOtherFiles fills the disk of a member until the test ends. Its own data are so small a part of the
// disk that it raises no alarm, and the other members take writes.
func fillWithOtherFiles(t *testing.T, disk *faults.SmallDisk, m *cluster.Member) {
	t.Helper()
	if disk == nil {
		unable(t, "needs root for a small disk")
	}
	file := must.Get(os.Create(filepath.Join(filepath.Dir(m.Dir), "other")))(t)
	t.Cleanup(func() { must.OK(t, errors.Join(file.Close(), os.Remove(file.Name()), disk.Empty())) })
	must.OK(t, syscall.Fallocate(int(file.Fd()), 0, 0, 128<<20))
	must.OK(t, disk.Fill())
}

// damageableKey writes some megabytes, and a key with a value that is easy to find. It returns that key when it is in
// the data file of the victim.
func damageableKey(t *testing.T, store *cluster.Cluster) string {
	t.Helper()
	c, key, value := store.Native(t), rand.Text(), make([]byte, 1<<20)
	for i := range 6 {
		rand.Read(value)
		must.Get(c.Put(t.Context(), fmt.Sprint("large/", i), string(value)))(t)
	}
	must.Get(c.Put(t.Context(), key, "value of "+key))(t)
	cluster.Eventually(t, limit, func() error {
		if !bytes.Contains(must.Get(os.ReadFile(dataFile(store.Members[victim])))(t), []byte("value of "+key)) {
			return errors.New("the key is not in the data file")
		}
		return nil
	})
	return key
}

// damage changes a byte in each copy of the value of damageableKey in the data file of m.
func damage(t *testing.T, m *cluster.Member, key string) {
	t.Helper()
	file := must.Get(os.OpenFile(dataFile(m), os.O_RDWR, 0))(t)
	defer file.Close()
	data := must.Get(io.ReadAll(file))(t)
	for at := 0; ; at++ {
		next := bytes.Index(data[at:], []byte("value of "+key))
		if next < 0 {
			return
		}
		at += next
		must.Get(file.WriteAt([]byte("V"), int64(at)))(t)
	}
}

func dataFile(m *cluster.Member) string { return datadir.Dir{Root: m.Dir}.Data() }

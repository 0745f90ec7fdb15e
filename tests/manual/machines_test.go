package manual

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/tests/cluster"
)

// isolatedVariable is set in a process that has a network of its own.
const isolatedVariable = "COORDD_TEST_ISOLATED"

// networkScript connects the test and four machines. The program ip keeps its namespaces in /run.
const networkScript = `
	mount -t tmpfs none /run
	ip link set lo up
	ip link add lan type bridge
	ip link set lan address 02:00:00:00:00:01 up
	ip addr add 10.0.0.100/24 dev lan
	for i in 1 2 3 4; do
		ip netns add m$i
		ip link add to-m$i type veth peer name eth0 netns m$i
		ip link set to-m$i master lan up
		touch /run/m$i
		nsenter --net=/run/netns/m$i unshare --uts=/run/m$i sh -ec "
			hostname m$i
			ip addr add 10.0.0.$i/24 dev eth0
			ip link set eth0 up
			ip link set lo up"
	done
	echo "` + networkReady + `"
	exec "$@"`

const networkReady = "the network is ready"

// isolated reports whether this process is in the network of networkScript. If not, it runs the test
// again in such a process, and the caller must return.
func isolated(t *testing.T) bool {
	t.Helper()
	if os.Getenv(isolatedVariable) != "" {
		return true
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--mount", "--net", "sh", "-ec", networkScript,
		"sh", os.Args[0], "-test.v", "-test.timeout="+waitTimeout.String(), "-test.run=^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
	cmd.Env = append(os.Environ(), isolatedVariable+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := cmd.CombinedOutput()
	skip := t.Skipf
	if os.Getenv("COORDD_TEST_NETWORKS") == "required" {
		skip = t.Fatalf
	}
	switch text := string(output); {
	case !strings.Contains(text, networkReady):
		skip("the test needs user and network namespaces, bridges, veth, iproute2 and util-linux: %v\n%s", err, text)
	case err == nil && strings.Contains(text, "--- SKIP"):
		skip("%s", text)
	case err != nil || !strings.Contains(text, "--- PASS: "+t.Name()):
		t.Fatalf("%v\n%s", err, text)
	default:
		t.Log(text)
	}
	return false
}

// machine is a terminal in a namespace of networkScript. It runs at most one member.
type machine struct {
	*terminal
	name, ip string
	member   *process
}

// newMachine returns the machine at 10.0.0.n. Its data directory is "data".
func newMachine(t *testing.T, n int) *machine {
	m := &machine{terminal: newTerminal(t, "", "/var/lib/coordd", "data"), name: fmt.Sprint("m", n), ip: fmt.Sprint("10.0.0.", n)}
	m.enter = []string{"nsenter", "--net=/run/netns/" + m.name, "--uts=/run/" + m.name}
	m.env = slices.DeleteFunc(m.env, func(v string) bool { return v == "COORDD_ENDPOINTS=" })
	return m
}

// do runs a script, whose commands must all succeed, and returns its output.
func (m *machine) do(script string) string {
	m.t.Helper()
	p := m.start("set -e\n" + m.adapt(script))
	if <-p.done; p.err != nil {
		m.t.Fatalf("%s: %v: %s", m.name, p.err, p)
	}
	return p.text("stdout")
}

// await repeats a command until it succeeds with an output that matches pattern.
func (m *machine) await(command, pattern string) {
	m.t.Helper()
	s := step{command: command, output: regexp.MustCompile(pattern)}
	cluster.Eventually(m.t, cluster.StartLimit, func() error { return m.run(s) })
}

// awaitError repeats a command until it fails with a message that matches pattern.
func (m *machine) awaitError(command, pattern string) {
	m.t.Helper()
	m.await("! "+command+" --command-timeout 1s 2>&1", pattern)
}

// own rewrites a command for m1 into one for this machine. A list of members must come last.
func (m *machine) own(command string) string {
	list := regexp.MustCompile(`(?s)--(join|initial-cluster) .*`).FindString(command)
	return strings.NewReplacer("m1", m.name, "10.0.0.1", m.ip).Replace(strings.TrimSuffix(command, list)) + list
}

// copyTo copies files to other machines.
func (m *machine) copyTo(files string, others ...*machine) {
	m.t.Helper()
	for _, other := range others {
		m.do(fmt.Sprintf("cp -r %s %q", files, other.dir))
	}
}

// serve starts the member.
func (m *machine) serve(command string) {
	p := m.start("exec " + m.adapt(m.own(command)) + " --unsafe-no-fsync")
	m.member = p
	m.t.Cleanup(func() {
		if m.t.Failed() && m.member == p {
			m.t.Logf("%s: %s", m.name, p)
		}
	})
}

// stop sends a signal to the member, and waits for its end.
func (m *machine) stop(signal os.Signal) {
	m.t.Helper()
	if err := m.member.handle.Signal(signal); err != nil {
		m.t.Fatalf("%s: %v", m.name, err)
	}
	<-m.member.done
}

// awaitReady waits until the port for probes reports that the member is ready.
func (m *machine) awaitReady() {
	m.t.Helper()
	probe := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: cluster.StartLimit}
	cluster.Eventually(m.t, cluster.StartLimit, func() error {
		select {
		case <-m.member.done:
			m.t.Fatalf("%s has ended: %v", m.name, m.member.err)
		default:
		}
		r, err := probe.Get("http://" + m.ip + ":2381/readyz")
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			return fmt.Errorf("%s is not ready: %s", m.name, r.Status)
		}
		return nil
	})
}

// machines are those of a cluster. The operator works on the first one.
type machines []*machine

func newMachines(t *testing.T) machines {
	return machines{newMachine(t, 1), newMachine(t, 2), newMachine(t, 3)}
}

// serve starts all members, and waits until they are ready.
func (ms machines) serve(command string) {
	ms[0].t.Helper()
	for _, m := range ms {
		m.serve(command)
	}
	for _, m := range ms {
		m.awaitReady()
	}
}

func (ms machines) kill() {
	for _, m := range ms {
		m.stop(syscall.SIGKILL)
	}
}

// restart restarts one member at a time. The other two must accept writes meanwhile.
func (ms machines) restart(w *writer, command string) {
	w.t.Helper()
	for _, m := range ms {
		m.stop(syscall.SIGTERM)
		w.awaitWrite()
		machines{m}.serve(command)
	}
}

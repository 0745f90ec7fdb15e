// Package target starts the server under test, and connects to it.
//
// The server is coordd, as in package cluster. If the environment variable COORDD_TEST_ETCD names a
// release, it is etcd. Each test starts its own processes, on reserved loopback ports and in a
// temporary directory. So a test may kill, pause and restart its members.
package target

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/tests/cluster"
)

// Cluster is a running cluster under test.
type Cluster struct {
	t       testing.TB
	Members []*Member
	extra   []string
}

// Member is one server process.
type Member struct {
	t         testing.TB
	Name, Dir string
	ClientURL string // e.g. http://127.0.0.1:23791
	PeerURL   string
	Args      []string
	Env       []string // additional environment variables

	process *cluster.Member // runs the server with Args and Env
}

// URL returns an HTTP URL with a loopback port that is reserved until the test ends.
func URL(t testing.TB) string { return "http://" + testport.Address(t) }

// One starts a single member with extra flags.
func One(t testing.TB, flags ...string) *Cluster { return Start(t, 1, flags...) }

// Three starts a cluster of three members with extra flags.
func Three(t testing.TB, flags ...string) *Cluster { return Start(t, 3, flags...) }

// Start starts n members with extra flags, and waits until each of them answers a linearizable
// read. They end with the test.
func Start(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	c := PrepareCluster(t, n, flags...)
	for _, m := range c.Members {
		m.Start()
	}
	c.WaitReady()
	return c
}

// PrepareCluster is like Start, but does not start the members.
func PrepareCluster(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	return prepare(t, n, func(*Member) {}, flags)
}

// prepare is like PrepareCluster. It calls change for each member, which may set the URLs.
func prepare(t testing.TB, n int, change func(*Member), flags []string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, extra: flags}
	var initial []string
	for i := range n {
		m := c.newMember(fmt.Sprintf("m%d", i+1))
		change(m)
		initial = append(initial, m.Name+"="+m.PeerURL)
		c.Members = append(c.Members, m)
	}
	for _, m := range c.Members {
		m.setArgs(strings.Join(initial, ","), "new", flags)
	}
	return c
}

// newMember returns a member that ends with the test. After a failure it prints the end of its log.
func (c *Cluster) newMember(name string) *Member {
	p := cluster.NewMember(c.t, name)
	m := &Member{t: c.t, Name: name, Dir: p.Dir, ClientURL: p.ClientURL, PeerURL: p.PeerURL, process: p}
	p.Use(server(c.t))
	p.Launch = func(cmd *exec.Cmd) (func(), error) {
		cmd.Args, cmd.Env = append(cmd.Args[:1], m.Args...), environment(m.Env)
		return func() {}, nil
	}
	return m
}

func (m *Member) setArgs(initial, state string, flags []string) {
	m.Args = append([]string{
		"--name", m.Name, "--data-dir", m.Dir,
		"--listen-client-urls", m.ClientURL, "--advertise-client-urls", m.ClientURL,
		"--listen-peer-urls", m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL,
		"--initial-cluster", initial, "--initial-cluster-state", state,
		"--initial-cluster-token", "conformance",
	}, flags...)
}

// NewMember prepares, but does not start, a member that will join the cluster.
// Announce its PeerURL with MemberAdd, then call its Start.
func (c *Cluster) NewMember(name string) *Member {
	m := c.newMember(name)
	var initial []string
	for _, x := range append(c.Members, m) {
		initial = append(initial, x.Name+"="+x.PeerURL)
	}
	m.setArgs(strings.Join(initial, ","), "existing", c.extra)
	c.Members = append(c.Members, m)
	return m
}

// Start starts the member's process; it does not wait until it serves.
func (m *Member) Start() {
	m.t.Helper()
	if !m.Alive() {
		m.Kill() // forgets a process that has ended by itself
	}
	Must(m.t, m.process.Start())
}

// started reports whether the member was started, and was not killed or stopped since.
func (m *Member) started() bool { return m.process.Pid() != 0 }

// Signal sends a signal to the process (SIGSTOP and SIGCONT pause and resume it).
func (m *Member) Signal(s syscall.Signal) { m.process.Signal(s) }

// Alive reports whether the process still runs.
func (m *Member) Alive() bool { return m.process.Running() }

// Kill ends the process with SIGKILL, and waits for its end.
func (m *Member) Kill() { m.process.Kill() }

// Stop ends the process with SIGTERM, waits at most 20 s, and returns its error.
func (m *Member) Stop() error {
	if !m.started() {
		return nil
	}
	defer m.Kill()
	m.Signal(syscall.SIGTERM)
	state := m.process.AwaitEnd(20 * time.Second)
	if state == nil {
		return fmt.Errorf("%s did not stop within 20 s of SIGTERM", m.Name)
	}
	return exitError(state)
}

// exitError returns the error of a process that has ended, like exec.Cmd.Wait.
func exitError(state *os.ProcessState) error {
	if state.Success() {
		return nil
	}
	return &exec.ExitError{ProcessState: state}
}

// WaitReady waits until every running member answers a linearizable read.
func (c *Cluster) WaitReady() {
	c.t.Helper()
	for _, m := range c.Members {
		if m.started() {
			m.WaitReady()
		}
	}
}

// WaitReady waits until the member answers a linearizable read, at most 30 s.
func (m *Member) WaitReady() {
	m.t.Helper()
	m.waitPort()
	cli := m.Client()
	defer cli.Close()
	var err error
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_, err = cli.Get(ctx, "ready")
		cancel()
		// A member with authentication refuses the read, but is ready.
		if err == nil || strings.Contains(err.Error(), "user name is empty") {
			return
		}
		if !m.Alive() {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	m.t.Fatalf("%s is not ready: %v", m.Name, err)
}

// waitPort waits until the client port is open, so that no connection starts
// with a refusal and the back-off that follows it.
func (m *Member) waitPort() {
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline) && m.Alive(); time.Sleep(5 * time.Millisecond) {
		if c, err := net.Dial("tcp", strings.TrimPrefix(m.ClientURL, "http://")); err == nil {
			c.Close()
			return
		}
	}
}

// Endpoints returns the client URLs of all members.
func (c *Cluster) Endpoints() (eps []string) {
	for _, m := range c.Members {
		eps = append(eps, m.ClientURL)
	}
	return eps
}

// Client returns a client of all members, closed when the test ends.
func (c *Cluster) Client(opts ...func(*clientv3.Config)) *clientv3.Client {
	return newClient(c.t, c.Endpoints(), opts)
}

// Client returns a client of this member alone, closed when the test ends.
func (m *Member) Client(opts ...func(*clientv3.Config)) *clientv3.Client {
	return newClient(m.t, []string{m.ClientURL}, opts)
}

// User is an option that logs the client in.
func User(name, password string) func(*clientv3.Config) {
	return func(c *clientv3.Config) { c.Username, c.Password = name, password }
}

func newClient(t testing.TB, eps []string, opts []func(*clientv3.Config)) *clientv3.Client {
	t.Helper()
	cfg := clientv3.Config{Endpoints: eps, DialTimeout: 5 * time.Second, Logger: zap.NewNop()}
	for _, o := range opts {
		o(&cfg)
	}
	cli, err := clientv3.New(cfg)
	if err != nil {
		t.Fatalf("client: %v", err)
	}
	t.Cleanup(func() { cli.Close() })
	return cli
}

// Conn returns a bare gRPC connection to the member, for calls below clientv3.
func (m *Member) Conn(opts ...grpc.DialOption) *grpc.ClientConn {
	m.t.Helper()
	opts = append([]grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}, opts...)
	cc, err := grpc.NewClient(strings.TrimPrefix(m.ClientURL, "http://"), opts...)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { cc.Close() })
	return cc
}

// Leader waits until a running member is the leader, and returns it.
func (c *Cluster) Leader() *Member {
	c.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		for _, m := range c.Members {
			if !m.started() {
				continue
			}
			cli := m.Client()
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			st, err := cli.Status(ctx, m.ClientURL)
			cancel()
			cli.Close()
			if err == nil && st.Leader != 0 && st.Leader == st.Header.MemberId {
				return m
			}
		}
	}
	c.t.Fatal("no leader within 30 s")
	return nil
}

// Follower returns a running member that does not lead.
func (c *Cluster) Follower() *Member {
	l := c.Leader()
	for _, m := range c.Members {
		if m != l && m.started() {
			return m
		}
	}
	c.t.Fatal("no follower")
	return nil
}

// Post sends body as JSON to a path of the member's HTTP gateway and returns the
// status code and the decoded answer.
func (m *Member) Post(path, body string) (int, map[string]any) {
	m.t.Helper()
	code, b := m.HTTP("POST", path, body)
	var v map[string]any
	if err := json.Unmarshal(b, &v); err != nil {
		m.t.Fatalf("POST %s: %v in %q", path, err, b)
	}
	return code, v
}

// HTTP sends one HTTP request to the member's client port.
func (m *Member) HTTP(method, path, body string) (int, []byte) {
	m.t.Helper()
	req, err := http.NewRequest(method, m.ClientURL+path, bytes.NewBufferString(body))
	if err != nil {
		m.t.Fatal(err)
	}
	hc := http.Client{Timeout: 10 * time.Second}
	resp, err := hc.Do(req)
	if err != nil {
		m.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, b
}

// Ctx returns a context that ends after d or with the test.
func Ctx(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

package clients

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// waitTimeout is the longest time that a step of a control plane may take, on a busy machine.
const waitTimeout = 3 * time.Minute

// controlPlane is a kube-apiserver and a kube-controller-manager on three members with mutual TLS.
type controlPlane struct {
	t                      *testing.T
	apiserver, controllers string // programs
	ca                     string
	storeCA                string // if it differs from ca
	server, client         testcert.Pair
	store                  *cluster.Cluster
	probes                 []string // metrics URL of each member
	port                   int      // of the apiserver
	url, token             string
	http                   *http.Client
}

// newControlPlane returns a control plane of which nothing runs yet. The members have the flags of kubeadm 1.34.
func newControlPlane(t *testing.T) *controlPlane {
	p := newControlPlaneOf(t, testcert.New(t), "kube-apiserver-etcd-client")
	p.store = p.prepareStore(3)
	return p
}

// newControlPlaneOf returns a control plane without a store. Its client certificate has the name of a user.
func newControlPlaneOf(t *testing.T, ca *testcert.Authority, user string) *controlPlane {
	ports := cluster.FreePorts(t, 4)
	p := &controlPlane{
		t: t, apiserver: testenv.Kubernetes(t, "kube-apiserver"), controllers: testenv.Kubernetes(t, "kube-controller-manager"),
		ca: ca.File, server: ca.Issue(t.TempDir(), "server", "127.0.0.1"), client: ca.Issue(t.TempDir(), user),
		port: ports[0], url: fmt.Sprintf("https://127.0.0.1:%d", ports[0]), token: rand.Text(),
	}
	for _, port := range ports[1:] {
		p.probes = append(p.probes, fmt.Sprintf("http://127.0.0.1:%d", port))
	}
	pem, err := os.ReadFile(p.ca)
	p.must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	p.http = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableCompression: true}}
	t.Cleanup(p.http.CloseIdleConnections)
	return p
}

// prepareStore returns a cluster that does not run yet.
func (p *controlPlane) prepareStore(members int) *cluster.Cluster {
	secure := strings.NewReplacer("http:", "https:").Replace
	return cluster.PrepareWith(p.t, members,
		func(m *cluster.Member) { m.ClientURL, m.PeerURL = secure(m.ClientURL), secure(m.PeerURL) },
		"--cert-file="+p.server.CertFile, "--key-file="+p.server.KeyFile,
		"--client-cert-auth=true", "--trusted-ca-file="+p.ca,
		"--peer-cert-file="+p.server.CertFile, "--peer-key-file="+p.server.KeyFile,
		"--peer-client-cert-auth=true", "--peer-trusted-ca-file="+p.ca,
		"--feature-gates=InitialCorruptCheck=true", "--snapshot-count=10000", "--watch-progress-notify-interval=5s")
}

// keys returns the keys of a cluster that have a prefix.
func (p *controlPlane) keys(c *cluster.Cluster, prefix string) []string {
	p.t.Helper()
	out, err := command(p.t, cluster.Program(p.t), "get", prefix, "--prefix", "--keys-only",
		"--endpoints", strings.Join(c.Endpoints(), ","),
		"--cacert", p.ca, "--cert", p.client.CertFile, "--key", p.client.KeyFile).Output()
	p.must(err)
	return strings.Fields(string(out))
}

func (p *controlPlane) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// startStore starts all members with a program, and waits for kubeadm's probes.
func (p *controlPlane) startStore(program string) {
	p.t.Helper()
	for i, m := range p.store.Members {
		m.Use(program, "--listen-metrics-urls="+p.probes[i])
	}
	p.store.Start(p.t)
	for _, url := range p.probes {
		p.call(http.MethodGet, url+"/livez", "", "")
		p.call(http.MethodGet, url+"/readyz", "", "")
	}
}

// stopStore stops all members at the same time.
func (p *controlPlane) stopStore() {
	var wg sync.WaitGroup
	for _, m := range p.store.Members {
		wg.Go(func() { m.Stop() })
	}
	wg.Wait()
}

// leader returns the member that leads.
func (p *controlPlane) leader() (leader *cluster.Member) {
	p.t.Helper()
	cluster.Eventually(p.t, waitTimeout, func() error {
		for i, url := range p.probes {
			if bytes.Contains(p.call(http.MethodGet, url+"/metrics", "", ""), []byte("\netcd_server_is_leader 1")) {
				leader = p.store.Members[i]
				return nil
			}
		}
		return errors.New("no member leads")
	})
	return leader
}

// restore stops the members, and replaces their data directories by those that etcd 3.6 makes of a snapshot.
func (p *controlPlane) restore(etcdutl string) {
	p.t.Helper()
	file := filepath.Join(p.t.TempDir(), "snapshot.db")
	run(p.t, cluster.Program(p.t), "snapshot", "save", file, "--for-etcd", "3.6", "--endpoints", p.leader().ClientURL,
		"--cacert", p.ca, "--cert", p.client.CertFile, "--key", p.client.KeyFile)
	p.stopStore()
	var initial []string
	for _, m := range p.store.Members {
		initial = append(initial, m.Name+"="+m.PeerURL)
	}
	for _, m := range p.store.Members {
		p.must(os.RemoveAll(m.Dir))
		run(p.t, etcdutl, "snapshot", "restore", file, "--name", m.Name, "--data-dir", m.Dir,
			"--initial-cluster", strings.Join(initial, ","), "--initial-advertise-peer-urls", m.PeerURL)
	}
}

// start starts the apiserver with further flags, waits until it is ready, and starts the controller-manager. stop kills
// both. As with kubeadm, the apiserver knows only one member.
func (p *controlPlane) start(flags ...string) (stop func()) {
	p.t.Helper()
	stopServer, kubeconfig := p.startServer(flags...), filepath.Join(p.t.TempDir(), "kubeconfig")
	p.must(os.WriteFile(kubeconfig, fmt.Appendf(nil, `{"apiVersion":"v1","kind":"Config","current-context":"c",
"contexts":[{"name":"c","context":{"cluster":"c","user":"c"}}],
"clusters":[{"name":"c","cluster":{"server":%q,"certificate-authority":%q}}],
"users":[{"name":"c","user":{"token":%q}}]}`, p.url, p.ca, p.token), 0o600))
	// A manager that loses its election ends, and there is no kubelet to start it again.
	stopControllers := p.launch(p.controllers, "--kubeconfig="+kubeconfig, "--secure-port=0", "--leader-elect=false", "--controllers=deployment,replicaset,serviceaccount")
	return func() {
		stopControllers()
		stopServer()
	}
}

// startServer is like start, without the controller-manager.
func (p *controlPlane) startServer(flags ...string) (stop func()) {
	p.t.Helper()
	tokens := filepath.Join(p.t.TempDir(), "tokens")
	p.must(os.WriteFile(tokens, []byte(p.token+",admin,1,system:masters\n"), 0o600))
	stop = p.launch(p.apiserver, append(flags,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", fmt.Sprint("--secure-port=", p.port), "--endpoint-reconciler-type=none",
		"--etcd-servers="+p.store.Endpoints()[0], "--etcd-cafile="+cmp.Or(p.storeCA, p.ca), "--etcd-certfile="+p.client.CertFile, "--etcd-keyfile="+p.client.KeyFile,
		"--tls-cert-file="+p.server.CertFile, "--tls-private-key-file="+p.server.KeyFile, "--token-auth-file="+tokens, "--authorization-mode=Node,RBAC",
		"--service-account-issuer="+p.url, "--service-account-key-file="+p.server.KeyFile, "--service-account-signing-key-file="+p.server.KeyFile,
		"--service-cluster-ip-range=10.96.0.0/16", "--watch-cache-sizes=podtemplates#0")...)
	p.call(http.MethodGet, "/readyz", "", "")
	return stop
}

// launch runs a program until the test ends or stop is called.
func (p *controlPlane) launch(program string, args ...string) (stop func()) {
	p.t.Helper()
	var log bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &log, &log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = []string{} // the test may run in a pod, whose cluster must stay unknown
	p.must(cmd.Start())
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()         // reports the signal
		if p.t.Failed() {
			p.t.Logf("end of the log of %s:\n%s", filepath.Base(program), cluster.Tail(log.String(), 25))
		}
	})
	p.t.Cleanup(stop)
	return stop
}

// The content type of the apiserver's binary format, and the beginning of its messages.
const protobuf, protobufMagic = "application/vnd.kubernetes.protobuf", "k8s\x00"

var errConflict = errors.New("conflict")

// open sends a request to a URL, or to a path of the apiserver. It returns the body of a successful response.
func (p *controlPlane) open(ctx context.Context, method, url, accept, body string) (io.ReadCloser, error) {
	if strings.HasPrefix(url, "/") {
		url = p.url + url
	}
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Authorization": {"Bearer " + p.token}, "Accept": {cmp.Or(accept, "*/*")}, "Content-Type": {"application/json"}}
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	} else if strings.HasPrefix(body, protobufMagic) {
		req.Header.Set("Content-Type", protobuf)
	}
	resp, err := p.http.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode < 300 {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode == http.StatusConflict {
		err = errConflict
	}
	return nil, errors.Join(fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text), err)
}

// try is like open, but reads the body.
func (p *controlPlane) try(ctx context.Context, method, url, accept, body string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	r, err := p.open(ctx, method, url, accept, body)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// call repeats try until it succeeds.
func (p *controlPlane) call(method, url, accept, body string) (response []byte) {
	p.t.Helper()
	cluster.Eventually(p.t, waitTimeout, func() (err error) {
		response, err = p.try(p.t.Context(), method, url, accept, body)
		if method == http.MethodPost && errors.Is(err, errConflict) {
			return nil // an earlier attempt has created the object
		}
		return err
	})
	return response
}

// create creates an object.
func (p *controlPlane) create(path, body string) {
	p.t.Helper()
	p.call(http.MethodPost, path, protobuf, body)
}

// object is an object of the apiserver, a list of them, or an error.
type object struct {
	Metadata meta
	Items    []object
	Message  string
}

// meta identifies one version of an object.
type meta struct {
	Name            string
	ResourceVersion int64 `json:",string"`
}

// list returns the objects at a path.
func (p *controlPlane) list(path string) (o object) {
	p.t.Helper()
	p.must(json.Unmarshal(p.call(http.MethodGet, path, "", ""), &o))
	return o
}

package hosts

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// examples is the folder of the proxies' files, as seen from a package directly below tests.
const examples = "../../examples/proxies"

// proxyKind describes the program of a proxy.
type proxyKind struct {
	name string
	// configure writes the files for the present addresses of the members, and returns the command.
	configure func(p *proxy) ([]string, error)
	// reload is the signal that makes it read its files again. Without one, it is restarted instead.
	reload syscall.Signal
	// loaded is the text that it logs after each start and reload.
	loaded string
}

var (
	nginx   = proxyKind{"nginx", configureNginx, syscall.SIGHUP, "start worker process "}
	haproxy = proxyKind{"haproxy", configureHAProxy, syscall.SIGUSR2, "Loading success"}
	gateway = proxyKind{"gateway", configureGateway, 0, "ready to proxy"}
	// balancer is HAProxy in mode http, which routes each call.
	balancer = proxyKind{"balancer", configureBalancer, syscall.SIGUSR2, "Loading success"}
)

// proxy is a running proxy on a machine of its own.
type proxy struct {
	kind    proxyKind
	d       *Deployment
	dir     string
	process *cluster.Member // no member, but this type runs any program and keeps its log
}

func newProxy(d *Deployment, kind proxyKind, host *machine) *proxy {
	p := &proxy{kind: kind, d: d, dir: d.t.TempDir(), process: cluster.NewMember(d.t, kind.name)}
	if d.ca != nil {
		d.ca.Issue(p.dir, kind.name, kind.name+domain)
	}
	p.process.Launch = func(cmd *exec.Cmd) (func(), error) {
		args, err := kind.configure(p)
		cmd.Args = host.command(args...)
		cmd.Path = cmd.Args[0]
		cmd.SysProcAttr.Setpgid = true
		return func() {}, err
	}
	d.t.Cleanup(func() {
		p.kill()
		if err := p.process.Crashed(); err != nil {
			d.t.Errorf("%s: %v", kind.name, err)
		}
	})
	must.OK(d.t, p.start())
	return p
}

func (p *proxy) start() error {
	if err := p.process.Start(); err != nil {
		return err
	}
	return p.awaitLoads(1)
}

// kill ends the proxy and its workers with SIGKILL.
func (p *proxy) kill() {
	if pid := p.process.Pid(); pid != 0 {
		_ = syscall.Kill(-pid, syscall.SIGKILL) // the processes may have ended
	}
	p.process.Kill()
}

// reload does what an operator does after a change of the proxy's files.
func (p *proxy) reload() error {
	if p.kind.reload == 0 {
		if err := terminate(p.process); err != nil {
			return err
		}
		return p.start()
	}
	if _, err := p.kind.configure(p); err != nil {
		return err
	}
	before := p.loads()
	p.process.Signal(p.kind.reload)
	return p.awaitLoads(before + 1)
}

// terminate sends SIGTERM, and returns an error if the process does not end.
func terminate(process *cluster.Member) error {
	process.Signal(syscall.SIGTERM)
	_, err := process.Wait(ResumeLimit)
	return err
}

func (p *proxy) loads() int { return strings.Count(p.process.Log(), p.kind.loaded) }

func (p *proxy) awaitLoads(n int) error {
	return cluster.Poll(p.d.t.Context(), cluster.StartLimit, func() error {
		if p.loads() < n {
			return fmt.Errorf("%s has not loaded its settings: %s", p.kind.name, cluster.Tail(p.process.Log(), 5))
		}
		return nil
	})
}

// copyExample writes an example file with the addresses of the members and further replacements, and
// returns its path.
func (p *proxy) copyExample(name string, oldnew ...string) (string, error) {
	text, err := os.ReadFile(filepath.Join(examples, name))
	if err != nil {
		return "", err
	}
	n := p.d.network
	for i, m := range p.d.Site.Cluster.Members {
		address := netip.AddrPortFrom(n.address(n.machines[m.Name].number), 2379)
		oldnew = append(oldnew, fmt.Sprintf("10.0.0.%d:2379", i+1), address.String())
	}
	path := filepath.Join(p.dir, name)
	return path, os.WriteFile(path, []byte(strings.NewReplacer(oldnew...).Replace(string(text))), 0o600)
}

// nginxMain stands for the main file of Debian's package. It keeps all files in the proxy's directory.
const nginxMain = `
	daemon off;
	user root;
	pid pid;
	error_log stderr notice;
	events { worker_connections 768; }
	http {
		access_log off;
		client_body_temp_path body;
		proxy_temp_path proxy;
		fastcgi_temp_path fastcgi;
		uwsgi_temp_path uwsgi;
		scgi_temp_path scgi;
		include nginx.conf;
	}`

func configureNginx(p *proxy) ([]string, error) {
	if err := os.WriteFile(p.dir+"/main.conf", []byte(nginxMain), 0o600); err != nil {
		return nil, err
	}
	_, err := p.copyExample("nginx.conf",
		"listen 2379", "listen "+p.d.network.wildcard()+":2379",
		"/etc/coordd/proxy.crt", p.dir+"/cert.pem",
		"/etc/coordd/proxy.key", p.dir+"/key.pem",
		"/etc/coordd/ca.crt", p.d.ca.File)
	return []string{"nginx", "-p", p.dir, "-c", "main.conf", "-e", "stderr"}, err
}

func configureHAProxy(p *proxy) ([]string, error) {
	path, err := p.copyExample("haproxy.cfg", "bind :2379", "bind "+p.d.network.wildcard()+":2379")
	return haproxyCommand(path), err
}

// configureBalancer keeps the streams of a member that is not ready open, as many load balancers do.
func configureBalancer(p *proxy) ([]string, error) {
	cert, certErr := os.ReadFile(p.dir + "/cert.pem")
	key, keyErr := os.ReadFile(p.dir + "/key.pem")
	pairErr := os.WriteFile(p.dir+"/proxy.pem", append(cert, key...), 0o600)
	path, err := p.copyExample("haproxy-http.cfg",
		"bind :2379", "bind "+p.d.network.wildcard()+":2379",
		"/etc/coordd/proxy.pem", p.dir+"/proxy.pem",
		"/etc/coordd/ca.crt", p.d.ca.File,
		"default-server on-marked-down shutdown-sessions", "")
	return haproxyCommand(path), errors.Join(certErr, keyErr, pairErr, err)
}

func haproxyCommand(path string) []string {
	// With -W, HAProxy has a master process, as in Debian's unit. Without -n, its memory grows with ulimit -n.
	return []string{"haproxy", "-W", "-db", "-n", "1000", "-f", path}
}

func configureGateway(p *proxy) ([]string, error) {
	d := p.d
	return []string{
		cluster.Program(d.t), "gateway", "start", "--listen-addr", d.network.wildcard() + ":2379",
		"--endpoints", strings.Join(d.Site.Cluster.Endpoints(), ","), "--credentials", d.credentials,
	}, nil
}

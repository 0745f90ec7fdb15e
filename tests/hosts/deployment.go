package hosts

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

// Config selects a deployment.
type Config struct {
	// Secret starts the members as in docs/secret.md, so they guess their addresses. Otherwise they have
	// certificates of the test's CA, and advertise their host names.
	Secret bool
	IPv6   bool
	// Balancer adds a route through a proxy that routes each call. It cannot be used with Secret.
	Balancer bool
	// InMemory keeps the data of all members in memory, so that a busy disk is no further fault.
	InMemory bool
	// Survivor keeps the first member running. Faults still pause it, slow it down and cut it off.
	Survivor bool
	// Rest is added to the pause between two duels of a holder, which makes the load lighter.
	Rest  time.Duration
	Flags []string // further flags of the members
}

// String returns a name for a test.
func (c Config) String() string {
	name := "certificates"
	if c.Secret {
		name = "secret"
	}
	if c.IPv6 {
		return name + "-ipv6"
	}
	return name + "-ipv4"
}

// Deployment is a running cluster of three members with its proxies.
type Deployment struct {
	Config
	Site       *faults.Site // has the members, and the clock of the run
	Routes     []*Route     // the first one is direct
	SecretFile string       // set with Config.Secret

	t       *testing.T
	network *network
	proxies []*proxy

	ca          *testcert.Authority // set without Config.Secret
	credentials string              // the clients' folder with ca.pem, cert.pem and key.pem
}

// Deploy starts a deployment, which ends with the test. The test must be [Isolated], and its TestMain must
// call faults.Become.
//
// One proxy is HAProxy. The other is nginx, or coordd's gateway if the cluster has a secret: the example
// for nginx needs members that accept calls without credentials.
func Deploy(t *testing.T, config Config) *Deployment {
	d := &Deployment{Config: config, t: t, network: newNetwork(t, config.IPv6)}
	dir := t.TempDir()
	d.credentials = filepath.Join(dir, "app")
	kinds := []proxyKind{haproxy, nginx}
	if d.Secret {
		kinds = []proxyKind{haproxy, gateway}
		d.SecretFile = filepath.Join(dir, "cluster.secret")
		d.administer("secret", "new", d.SecretFile)
	} else {
		d.ca = testcert.New(t)
	}
	if d.Balancer {
		kinds = append(kinds, balancer)
	}
	d.startMembers()
	d.issueCredentials()
	d.addRoute("direct", clientMachine, d.Site.Cluster.Endpoints()...)
	for i, kind := range kinds {
		d.proxies = append(d.proxies, newProxy(d, kind, d.network.add(kind.name, firstProxy+i)))
		d.addRoute(kind.name, kind.name, clientURL(kind.name))
	}
	return d
}

func clientURL(machine string) string { return "https://" + machine + domain + ":2379" }

// startMembers starts each member on a new machine. The last one always has a disk in memory, which can
// be full.
func (d *Deployment) startMembers() {
	c := cluster.Prepare(d.t, 3)
	var join []string
	for _, m := range c.Members {
		address := m.Name + domain + ":2380"
		join = append(join, address)
		m.ClientURL, m.PeerURL = clientURL(m.Name), "https://"+address
	}
	for i, m := range c.Members {
		host := d.network.add(m.Name, i+1)
		if d.InMemory {
			faults.NewSmallDisk(d.t, m)
		}
		flags := slices.Concat([]string{"--expect", "3", "--join", strings.Join(join, ",")}, d.securityFlags(m), d.Flags)
		m.Launch = func(cmd *exec.Cmd) (func(), error) {
			cmd.Args = append(host.command(cmd.Path, "--data-dir", m.Dir), flags...)
			cmd.Path = cmd.Args[0]
			return func() {}, nil
		}
	}
	d.Site = faults.NewSiteOn(d.t, c, c.Size()-1, d.network.setLink)
}

// securityFlags returns the flags of a member that depend on Config.Secret.
func (d *Deployment) securityFlags(m *cluster.Member) []string {
	if d.Secret {
		return []string{"--secret-file", d.SecretFile, "--tls-san", haproxy.name + domain + "," + gateway.name + domain}
	}
	pair := d.ca.Issue(d.t.TempDir(), m.Name, m.Name+domain, haproxy.name+domain)
	all := d.network.wildcard()
	return []string{
		"--name", m.Name,
		"--listen-peer-urls", "https://" + all + ":2380",
		"--initial-advertise-peer-urls", m.PeerURL,
		"--listen-client-urls", "https://" + all + ":2379,http://" + all + ":2379", // nginx and the balancer use no TLS
		"--advertise-client-urls", m.ClientURL,
		"--listen-metrics-urls", "http://" + all + ":2381",
		"--cert-file", pair.CertFile, "--key-file", pair.KeyFile,
		"--trusted-ca-file", d.ca.File, "--client-cert-auth",
		"--peer-cert-file", pair.CertFile, "--peer-key-file", pair.KeyFile,
		"--peer-trusted-ca-file", d.ca.File, "--peer-client-cert-auth",
	}
}

// issueCredentials writes the folder of the clients. They need root's role to compare the members' hashes.
func (d *Deployment) issueCredentials() {
	t, c := d.t, d.Site.Cluster
	if d.Secret {
		d.administer("credentials", "app", "--role", "root", "--out", d.credentials, "--secret-file", d.SecretFile,
			"--endpoints", strings.Join(c.Endpoints(), ","), "--dial-timeout", "1m", "--command-timeout", "1m")
	} else {
		must.OK(t, os.Mkdir(d.credentials, 0o700))
		d.ca.Issue(d.credentials, "app")
		d.ca.Trust(d.credentials + "/ca.pem")
	}
	certificate := must.Get(tls.LoadX509KeyPair(d.credentials+"/cert.pem", d.credentials+"/key.pem"))(t)
	c.TLS = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{certificate}}
	c.TLS.RootCAs.AppendCertsFromPEM(must.Get(os.ReadFile(d.credentials + "/ca.pem"))(t))
}

// administer runs a command of the CLI, which must succeed.
func (d *Deployment) administer(args ...string) {
	if r := cluster.Run(d.t, ResumeLimit, args...); r.Code != 0 {
		d.t.Fatalf("coordd %q exits with %d: %s", args, r.Code, r.Stderr)
	}
}

// Logf logs a line with the time of the run, which violations also use.
func (d *Deployment) Logf(format string, args ...any) {
	d.t.Helper()
	d.t.Logf("%8.3fs %s", d.Site.Now().Seconds(), fmt.Sprintf(format, args...))
}

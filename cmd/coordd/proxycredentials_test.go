package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/secret"
)

const patiently = " --dial-timeout=25s --command-timeout=25s"

// succeeds runs a command line, and returns its output.
func succeeds(t *testing.T, line string) string {
	t.Helper()
	code, out, text := exec(t, nil, strings.Fields(line)...)
	if code != 0 {
		t.Fatalf("%s: exit %d: %s", line, code, text)
	}
	return out
}

// failsWith runs a command line whose error must contain a text, and no secret.
func failsWith(t *testing.T, line, want string) {
	t.Helper()
	if code, _, text := exec(t, nil, strings.Fields(line)...); code == 0 || !strings.Contains(text, want) || secret.CheckPath(text) != nil {
		t.Errorf("%s: exit %d, want %q: %s", line, code, want, text)
	}
}

// serving runs a command line until the test ends, and waits for a text.
func serving(t *testing.T, line, ready string) *output {
	t.Helper()
	out, done, stop := background(t, strings.Fields(line)...)
	t.Cleanup(func() { stop() })
	out.wait(t, ready, 1, done)
	return out
}

// clusterWithSecret runs coordd cluster in a new working directory, with the secret in the file s, and
// the commands that it advises. It returns the flag for its endpoint, and all flags for root.
func clusterWithSecret(t *testing.T) (member, asRoot string) {
	t.Chdir(t.TempDir())
	port := testport.Reserve(t, 2)
	succeeds(t, "secret new s")
	out := serving(t, fmt.Sprint("cluster --size 1 --secret-file s --base-port ", port), "Interrupt with ^C")
	for line := range strings.Lines(out.String()) {
		if words := strings.Fields(line); strings.HasPrefix(line, "  ") && words[0] != "m1" {
			succeeds(t, strings.Join(words[1:], " ")+patiently)
		}
	}
	member = fmt.Sprint(" --endpoints 127.0.0.1:", port)
	return member, member + " --secret-file s" + patiently
}

func TestClusterWithSecret(t *testing.T) {
	testenv.SkipLong(t)
	member, _ := clusterWithSecret(t)
	plain := fmt.Appendf(nil, `{"size":1,"basePort":%d}`, testport.Reserve(t, 2))
	must.OK(t, os.Mkdir("plain", 0o700), os.WriteFile("plain/cluster.json", plain, 0o600))
	for line, want := range map[string]string{
		"get greeting --credentials shop" + member + patiently: "permission denied",

		"cluster": "set --secret-file",
		"cluster --secret-file s --data-dir plain":     "without a secret",
		"cluster --secret-file s --tls":                "omit --tls",
		"cluster --secret-file=":                       "is empty",
		"cluster --secret-file missing --data-dir new": "coordd secret new",
	} {
		failsWith(t, line, want)
	}
	if _, err := os.Stat("new"); err == nil {
		t.Error("a refused run has created its directory")
	}
}

func TestProxiesRefuseWrongCredentials(t *testing.T) {
	testenv.SkipLong(t)
	member, _ := clusterWithSecret(t)
	flags := " start --listen-addr 127.0.0.1:0" + member + " "
	for more, want := range map[string]string{
		"--secret-file s": "must not have", "--credentials " + string(secret.New()): "must not have",
		"--credentials s": "not a folder", "--credentials=": "is empty", "--credentials missing": "no such file",
		"--credentials shop --cert shop/cert.pem": "takes the place",
	} {
		failsWith(t, "gateway"+flags+more, want)
		failsWith(t, "grpc-proxy"+flags+more, want)
	}
	for _, more := range []string{"--credentials shop", "--cert shop/cert.pem --key shop/key.pem"} {
		failsWith(t, "grpc-proxy"+flags+more, `the user "shop", whose rights`)
	}
	serving(t, "grpc-proxy"+flags, "check --credentials")
}

func TestGatewayWithCredentials(t *testing.T) {
	testenv.SkipLong(t)
	member, asRoot := clusterWithSecret(t)
	succeeds(t, "credentials gateway --out gateway"+asRoot)
	address := testport.Address(t)
	serving(t, "gateway start --credentials gateway --listen-addr "+address+member, "ready to proxy")
	succeeds(t, "put /shop/a 1 --credentials shop --endpoints "+address+patiently)

	files, err := (&gatewayFlags{credentials: "gateway"}).probeTLS()
	must.OK(t, err)
	probe, err := client.New([]string{address}, client.WithTLSFiles(files))
	must.OK(t, err)
	defer probe.Close()
	_, err = probe.MemberList(testnode.Context(t))
	must.OK(t, err)
}

// The proxy lends no rights, and serves at each step of a change of the secret.
func TestGRPCProxyWithCredentials(t *testing.T) {
	testenv.SkipLong(t)
	member, asRoot := clusterWithSecret(t)
	const renew = "credentials proxy --proxy 127.0.0.1 --out proxy"
	for _, line := range []string{renew, "user add web:pw", "user add other:pw", "user grant-role web shop", "put /shop/a hidden"} {
		succeeds(t, line+asRoot)
	}
	address := testport.Address(t)
	serving(t, "grpc-proxy start --credentials proxy --listen-addr "+address+member, "ready to proxy")
	c, err := client.New([]string{address}, client.WithCredentialsDir("shop"), client.WithCredentials("web", "pw"))
	must.OK(t, err)
	defer c.Close()
	for range 4 { // fills the cache
		_, err := c.Get(testnode.Context(t), "/shop/a", client.WithSerializable())
		must.OK(t, err)
	}
	get := "get /shop/a --consistency s --cacert ca.pem --endpoints " + address + patiently
	copyFile(t, "proxy/ca.pem", "ca.pem")
	failsWith(t, get, "user name is empty")
	failsWith(t, get+" --user other:pw", "permission denied")

	old, err := secret.Open("s", nil)
	must.OK(t, err)
	for _, step := range []string{"secret add s", renew + asRoot, "secret remove s " + old.Set().IDs()[0], renew + asRoot} {
		succeeds(t, step)
		succeeds(t, get+" --user web:pw")
		copyFile(t, "proxy/ca.pem", "ca.pem")
	}
	succeeds(t, get+" --user web:pw")
}

// The files of a user arrive after the start of the proxy.
func TestGRPCProxyChecksRenewedCredentials(t *testing.T) {
	testenv.SkipLong(t)
	member, asRoot := clusterWithSecret(t)
	succeeds(t, "credentials proxy --proxy 127.0.0.1 --out proxy"+asRoot)
	o := &grpcProxyFlags{credentials: "proxy", maxReceive: 1 << 20}
	o.cfg.Endpoints = strings.Fields(member)[1:]
	must.OK(t, o.readCredentials())
	opts, err := o.options()
	must.OK(t, err)
	copyFile(t, "shop/cert.pem", "proxy/cert.pem")
	copyFile(t, "shop/key.pem", "proxy/key.pem")
	once := client.DefaultRetryPolicy()
	once.MaxAttempts = 1
	c, err := client.New(o.cfg.Endpoints, append(opts, client.WithRetry(once))...)
	must.OK(t, err)
	defer c.Close()
	if _, err := c.Get(testnode.Context(t), "/shop/a"); !strings.Contains(fmt.Sprint(err), "whose rights every client") {
		t.Errorf("a call without a login: %v", err)
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	must.OK(t, err)
	must.OK(t, os.WriteFile(to, content, 0o600))
}

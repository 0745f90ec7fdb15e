package integration

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/tests/cluster"
)

// TestTLSGuide runs the openssl commands of docs/tls.md and docs/rbac.md, and starts members with the flags and the
// certificates of the first page.
func TestTLSGuide(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("needs openssl")
	}
	page := string(must.Get(os.ReadFile("../../docs/tls.md"))(t)) + string(must.Get(os.ReadFile("../../docs/rbac.md"))(t))
	dir := t.TempDir()
	var script strings.Builder
	for i, block := range strings.Split(page, "```") {
		if text, ok := strings.CutPrefix(block, "sh\n"); ok && i%2 == 1 && strings.Contains(text, "openssl") {
			script.WriteString(text)
		}
	}
	script.WriteString("client bob\nopenssl verify -x509_strict -CAfile ca.pem m1.pem bob.pem\n") // as Python does
	cmd := exec.CommandContext(limited(t), "sh", "-eu", "-c", script.String())
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	args := []string{"--client-crl-file", "crl.pem", "--peer-crl-file", "crl.pem"}
	flags := regexp.MustCompile(`(?s)--cert-file .*?--peer-cert-allowed-cn \S+`).FindString(page)
	args = append(args, strings.Fields(strings.ReplaceAll(flags, "\\\n", ""))...)
	for i, a := range args {
		if strings.HasSuffix(a, ".pem") {
			args[i] = filepath.Join(dir, a)
		}
	}
	c := cluster.PrepareWith(t, 3, func(m *cluster.Member) {
		m.ClientURL, m.PeerURL = strings.Replace(m.ClientURL, "http", "https", 1), strings.Replace(m.PeerURL, "http", "https", 1)
	}, args...)
	c.Start(t)
	files := func(name string) transport.TLSOptions {
		return transport.TLSOptions{TrustedCAFile: filepath.Join(dir, "ca.pem"), CertFile: filepath.Join(dir, name+".pem"), KeyFile: filepath.Join(dir, name+"-key.pem")}
	}
	cl := must.Get(client.New(c.Endpoints(), client.WithTLSFiles(files("bob"))))(t)
	defer cl.Close()
	if _, err := cl.Put(limited(t), "k", "v"); err != nil {
		t.Error(err)
	}
	for _, x := range []struct{ user, url, reason string }{
		{"alice", c.Members[0].ClientURL, "the certificate of CN=alice with serial number"}, // is revoked
		{"bob", c.Members[0].PeerURL, "allowed are coordd-member"},
	} {
		conn := must.Get(net.Dial("tcp", strings.TrimPrefix(x.url, "https://")))(t)
		defer conn.Close()
		refused, err := must.Get(files(x.user).Client())(t).Handshake(limited(t), conn, "127.0.0.1")
		if err == nil { // with TLS 1.3, a client learns later that it is refused
			err = health(refused)
		}
		if err == nil {
			t.Errorf("%s accepts %s", x.url, x.user)
		}
		cluster.Eventually(t, cluster.StartLimit, func() error {
			if !strings.Contains(c.Members[0].Log(), x.reason) {
				return errors.New("the log lacks the reason: " + x.reason)
			}
			return nil
		})
	}
}

package manual

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/tests/cluster"
)

// TestStartWithCertificates follows docs/tls.md from the certificates to a client.
func TestStartWithCertificates(t *testing.T) {
	t.Parallel()
	if !isolated(t) {
		return
	}
	const page = "docs/tls.md"
	ms := newMachines(t)
	first := ms[0]
	first.need("openssl")
	first.do(readPassage(t, page, "Make certificates").scripts(1)[0])
	first.copyTo("ca.pem m*.pem", ms[1:]...)

	for _, m := range ms {
		m.serve(readPassage(t, page, "Start members").code("coordd --name"))
	}
	connect := readPassage(t, page, "Connect clients").scripts(1)[0]
	first.await(connect+" 2>&1", `^(https://10\.0\.0\.\d:2379 is healthy.*\n){3}$`)
}

// TestEnableTLS follows docs/tls.md on three processes while a client writes.
func TestEnableTLS(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"initial-cluster", "join"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			enableTLS(t, flag)
		})
	}
}

func enableTLS(t *testing.T, flag string) {
	page := subsections(t, "docs/tls.md", "Turn on TLS without downtime", "", "sh", "console")
	if len(page) != 4 {
		t.Fatalf("the page has %d steps with blocks, want 4", len(page))
	}
	c, ca := plainCluster(t, flag), testcert.New(t)
	alice := ca.Issue(t.TempDir(), "alice")
	terminals := map[*cluster.Member]*terminal{}
	for i, m := range c.Members {
		own := ca.Issue(t.TempDir(), "coordd-member", "127.0.0.1")
		terminals[m] = newTerminal(t, m.ClientURL, "10.0.0.1:2379", address(m.ClientURL), "10.0.0.1:2380", address(m.PeerURL),
			"10.0.0.2:2380", address(c.Members[(i+1)%3].PeerURL), "10.0.0.3:2380", address(c.Members[(i+2)%3].PeerURL),
			"m1.pem", own.CertFile, "m1-key.pem", own.KeyFile, "m1", m.Name,
			"ca.pem", ca.File, "alice.pem", alice.CertFile, "alice-key.pem", alice.KeyFile)
	}
	w := &writer{t: t}
	defer w.stop()
	w.start(c.Native(t))
	flags := map[*cluster.Member][]string{} // later flags replace earlier ones
	follow := func(s section) {
		for _, m := range c.Members {
			if x, b := terminals[m], s.blocks[0]; b.language != "" {
				x.follow(s.blocks...)
			} else { // the flags for a restart
				flags[m] = append(flags[m], strings.Fields(x.adapt(b.text))...)
				m.Stop()
				w.awaitWrite()
				m.Use(cluster.Program(t), flags[m]...)
				m.Restart(t)
			}
			w.awaitWrite()
		}
	}
	for _, s := range page[:3] {
		follow(s)
	}
	secure, err := client.New(withTLS(c.Endpoints()), client.WithTLSFiles(transport.TLSOptions{TrustedCAFile: ca.File, CertFile: alice.CertFile, KeyFile: alice.KeyFile}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = secure.Close() })
	w.start(secure) // the step without a block
	for _, m := range c.Members {
		if args := m.Args(); flag == "initial-cluster" {
			flags[m] = append(flags[m], withTLS(args[slices.Index(args, "--"+flag):][:2])...)
		}
	}
	follow(page[3])
	w.stop()
	w.check(secure)
	checkOnlyTLS(t, c, secure)
}

// plainCluster starts three members without TLS, which find each other with the given flag.
func plainCluster(t *testing.T, flag string) *cluster.Cluster {
	if flag == "initial-cluster" {
		return cluster.New(t, 3, "--unsafe-no-fsync")
	}
	ports := cluster.FreePorts(t, 3)
	join := fmt.Sprintf("127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d", ports[0], ports[1], ports[2])
	c := &cluster.Cluster{}
	for i, peer := range strings.Split(join, ",") {
		m := cluster.NewMember(t, fmt.Sprint("m", i+1), "--join", join, "--expect", "3", "--unsafe-no-fsync")
		m.PeerURL = "http://" + peer
		c.Members = append(c.Members, m)
	}
	c.Start(t)
	return c
}

func address(url string) string { return strings.TrimPrefix(url, "http://") }

// withTLS returns the texts with https in place of http.
func withTLS(texts []string) []string {
	var all []string
	for _, text := range texts {
		all = append(all, strings.ReplaceAll(text, "http://", "https://"))
	}
	return all
}

// checkOnlyTLS checks that the members advertise only https, and refuse plain connections on both ports.
func checkOnlyTLS(t *testing.T, c *cluster.Cluster, secure *client.Client) {
	cluster.Eventually(t, cluster.StartLimit, func() error {
		r, err := secure.MemberList(t.Context())
		if err != nil {
			return err
		}
		if list := fmt.Sprint(r.Members); len(r.Members) != 3 || strings.Count(list, "https://") != 6 || strings.Contains(list, "http://") {
			return fmt.Errorf("the members are %s", list)
		}
		return nil
	})
	for _, m := range c.Members {
		for kind, url := range map[string]string{"client": m.ClientURL, "peer": m.PeerURL} {
			cluster.Eventually(t, cluster.StartLimit, func() error {
				if r := cluster.Run(t, waitTimeout, "endpoint", "status", "--endpoints", url, "--command-timeout", "100ms"); r.Code == 0 {
					t.Fatalf("%s answers without TLS", url)
				}
				for line := range strings.Lines(m.Log()) {
					if strings.Contains(line, "rejected connection on "+kind) && strings.Contains(line, "the client does not use TLS") {
						return nil
					}
				}
				return fmt.Errorf("%s has not logged a plain connection to %s", m.Name, url)
			})
		}
	}
}

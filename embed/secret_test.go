package embed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/protocol/errtext"
	"github.com/coordd/coordd/secret"
)

// secretMembers returns the configurations of founders, each with its own copy of the secrets.
func secretMembers(t *testing.T, n int, secrets []byte) (cfgs []*Config) {
	var join []string
	for range n {
		join = append(join, testport.Address(t))
	}
	for _, address := range join {
		c := NewTestConfig(t.TempDir())
		c.Heartbeat, c.ElectionTimeout, c.Logger = 20*time.Millisecond, time.Second, zap.NewNop()
		c.Join, c.Expect, c.SecretFile = join, n, filepath.Join(t.TempDir(), "secret")
		c.ListenPeerURLs, c.ListenClientURLs = []string{"https://" + address}, []string{"https://" + testport.Address(t)}
		c.ListenMetricsURLs = []string{"http://" + testport.Address(t)}
		writeSecrets(t, c, secrets)
		cfgs = append(cfgs, c)
	}
	return cfgs
}

func writeSecrets(t *testing.T, c *Config, secrets []byte) {
	wantNoError(t, os.WriteFile(c.SecretFile+".new", secrets, 0o600), "write the secrets")
	wantNoError(t, os.Rename(c.SecretFile+".new", c.SecretFile), "replace the secrets")
}

func setOf(t *testing.T, secrets []byte) *secret.Set {
	set, err := secret.Parse(secrets)
	wantNoError(t, err, "parse the secrets")
	return set
}

func awaitTrue(t *testing.T, what string, f func() bool) {
	t.Helper()
	for ctx := testContext(t); !f(); {
		wantNoError(t, clock.Sleep(ctx, 10*time.Millisecond), what)
	}
}

// newUser adds a user with the role root, and returns the claim for its credentials.
func newUser(t *testing.T, n *Node, name string) secret.Claim {
	awaitTrue(t, "the newest format level", func() bool { return n.member.FormatLevel() == member.MaxLevel })
	ctx, users := testContext(t), n.Client().Users()
	do := func(_ any, err error) { wantNoError(t, err, "add "+name) }
	do(users.AddWithoutPassword(ctx, name))
	do(users.GrantRole(ctx, name, "root"))
	generation, err := users.EnsureGeneration(ctx, name)
	do(nil, err)
	return secret.Claim{Kind: secret.KindUser, User: name, Generation: generation, Expiry: time.Now().Add(time.Hour)}
}

func TestChangeOfSecretFailsNoCall(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	old, next, dir := secret.New(), secret.New(), t.TempDir()
	cfgs := secretMembers(t, 3, old)
	nodes := startAll(t, cfgs)
	claim := newUser(t, nodes[0], "shop")
	issue := func(secrets []byte) {
		folder, err := secret.ReadFile(dir)
		wantNoError(t, err, "read the folder")
		folder, err = folder.Renew(secret.FolderOrder{Claim: claim, Set: setOf(t, secrets)})
		wantNoError(t, err, "issue")
		wantNoError(t, folder.Write(), "write the folder")
	}
	issue(old)
	c, err := client.New(slices.Concat(nodes[0].ClientURLs(), nodes[1].ClientURLs(), nodes[2].ClientURLs()), client.WithCredentialsDir(dir))
	wantNoError(t, err, "connect")
	defer c.Close()

	var writers sync.WaitGroup
	var puts atomic.Int64
	load, stop := context.WithCancel(t.Context())
	defer writers.Wait()
	defer stop()
	for range 8 {
		writers.Go(func() {
			for load.Err() == nil {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				if _, err := c.Put(ctx, "k", "v"); err != nil {
					t.Error(err)
				}
				cancel()
				puts.Add(1)
			}
		})
	}
	spread := func(secrets []byte) {
		for i, n := range nodes {
			writeSecrets(t, cfgs[i], secrets)
			if got := n.readTLS(); !slices.Equal(got.Secrets, setOf(t, secrets).IDs()) || got.TlsError != "" {
				t.Fatalf("the member reports %v", got)
			}
			n.tls.clients.Recheck()
			n.tls.peers.Recheck()
			before := puts.Load()
			awaitTrue(t, "more writes", func() bool { return puts.Load() > before+200 })
		}
	}
	spread(slices.Concat(old, next))
	issue(slices.Concat(old, next))
	spread(next)
	stop()
	writers.Wait()
	got, err := c.Get(testContext(t), "k")
	if err != nil || got.Kvs[0].Version != puts.Load() {
		t.Errorf("after %d puts: %v, %v", puts.Load(), got, err)
	}
	var used []*coorddpb.UsedCredentials
	for _, n := range nodes {
		used = append(used, n.readTLS().Credentials...)
	}
	if len(used) == 0 || used[0].User != "shop" || used[0].Secret != setOf(t, next).String() || used[0].LifetimeMs > time.Hour.Milliseconds() {
		t.Errorf("the members report the credentials %v", used)
	}
}

// A secret adds TLS to listeners of the program, although their URLs have http.
func TestSecretInMemory(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	network, content := NewNetwork(), secret.New()
	var cfgs []*Config
	for i := range 3 {
		cfgs = append(cfgs, memberConfig(t, network, t.TempDir(), i))
		cfgs[i].Secret, cfgs[i].Logger = content, zap.NewNop()
	}
	for _, n := range startAll(t, cfgs) {
		if users := n.member.Users(); !users.Enabled || !users.Untouched() {
			t.Errorf("a ready founder has the users %+v", users)
		}
	}
	conn, err := network.Dial(testContext(t), "m0:2380")
	wantNoError(t, err, "dial")
	defer conn.Close()
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	answer := make([]byte, 500)
	if n, _ := conn.Read(answer); !errtext.LacksTLS(string(answer[:n])) {
		t.Errorf("a plain request gets %q", answer[:n])
	}
}

// Existing data keep their setting, and a member does not listen without the secret that it had.
func TestSecretOnExistingData(t *testing.T) {
	t.Parallel()
	cfg := NewTestConfig(t.TempDir())
	for _, cfg.Secret = range [][]byte{nil, secret.New(), secret.New(), nil} {
		n := ready(t, start(t, cfg))
		if n.member.Users().Enabled {
			t.Error("authentication is on")
		}
		wantNoError(t, n.Close(), "close")
	}
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	if n, err := Start(testContext(t), cfg); err == nil || !strings.Contains(err.Error(), "secret is missing") {
		t.Errorf("a start without the secret: %v, %v", err, n.Close())
	}
	cfg.ListenClientURLs, cfg.Secret = nil, []byte("") // as from a variable that is not set
	if n, err := Start(testContext(t), cfg); err == nil || !strings.Contains(err.Error(), "empty") {
		t.Errorf("a start with an empty secret: %v, %v", err, n.Close())
	}
}

func TestSecretSettings(t *testing.T) {
	host, _ := os.Hostname()
	for args, want := range map[string]string{
		"": "default default.etcd [https://localhost:2380] [https://localhost:2380] [https://localhost:2379] [https://localhost:2379] []",
		"--join 127.0.0.2:7,127.0.0.1:8": host + " default.etcd [https://0.0.0.0:8] [https://127.0.0.1:8] " +
			"[https://0.0.0.0:2379] [https://127.0.0.1:2379] [http://0.0.0.0:2381]",
		"--name a --join 127.0.0.1:8 --listen-client-urls https://127.0.0.1:9": "a a.etcd [https://0.0.0.0:8] [https://127.0.0.1:8] " +
			"[https://127.0.0.1:9] [https://127.0.0.1:9] []",
		"--listen-peer-urls http://127.0.0.1:8": "needs TLS",
		"--join 127.0.0.1":                      "--join",
		"--join 127.0.0.1:2379":                 "has the client port",
		"--peer-auto-tls":                       "verify nobody",
		"--peer-cert-file c --peer-key-file k":  "needs --peer-trusted-ca-file",
		"--tls-san lb:2379":                     "without a scheme and a port",
		"--secret-file=":                        "is empty",
	} {
		l, err := load(t, strings.Fields("--secret-file s "+args), nil)
		got := fmt.Sprint(err)
		if err == nil {
			c := l.Config.resolved()
			got = fmt.Sprintln(c.Name, c.Dir, c.ListenPeerURLs, c.AdvertisePeerURLs, c.ListenClientURLs, c.AdvertiseClientURLs, c.ListenMetricsURLs)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
}

// A secret in the wrong place neither leaves the member open nor reaches the log.
func TestMisplacedSecret(t *testing.T) {
	word := strings.TrimSpace(string(secret.New()))
	for _, c := range []struct{ file, args, env, want string }{
		{"name: a", "--secret-file s", "", "open to everybody"},
		{"name: a", "", "COORDD_SECRET_FILE=s", "open to everybody"},
		{"secret_file: s", "", "", "open to everybody"},
		{"peer-transport-security: {secret-file: s}", "", "", "top level"},
		{"secret: " + word, "", "", "open to everybody"},
		{"", "", "COORDD_SECRET=" + word, "open to everybody"},
		{"", "--secret-file " + word, "", "the secret itself"},
		{"secret-file: s", "--secret-file " + word, "", "the secret itself"},
		{"secret-file: s", "", "COORDD_SECRET_FILE=s", "<nil>"},
		{"", "", "ETCD_SECRET=of-a-script", "<nil>"},
	} {
		args := strings.Fields(c.args)
		if c.file != "" {
			path := filepath.Join(t.TempDir(), "config")
			wantNoError(t, os.WriteFile(path, []byte(c.file), 0o600), "write the file")
			args = append(args, "--config-file", path)
		}
		_, err := load(t, args, strings.Fields(c.env))
		if got := fmt.Sprint(err); !strings.Contains(got, c.want) || strings.Contains(got, word) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// A member that later loses its disk is replaced by its stored URL.
func TestSecretStoresHTTPS(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	address, cfg := testport.Address(t), NewTestConfig(t.TempDir())
	for _, scheme := range []string{"http://", "https://"} {
		cfg.ListenPeerURLs, cfg.Logger = []string{scheme + address}, zap.NewNop()
		n := ready(t, start(t, cfg))
		awaitTrue(t, "the stored URL", func() bool {
			list, err := services.NewClusterClient(n.Conn()).MemberList(testContext(t), &rpcpb.MemberListRequest{})
			return err == nil && slices.Equal(list.Members[0].PeerURLs, cfg.ListenPeerURLs)
		})
		wantNoError(t, n.Close(), "close")
		cfg.Secret = secret.New()
	}
}

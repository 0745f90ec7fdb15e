//go:build unix

package embed

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/zap"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/userfile"
	"github.com/coordd/coordd/secret"
)

// Each text in Config is either resolved as a path, or is listed here. So a new setting cannot be forgotten.
func TestEachPathSettingIsAnchored(t *testing.T) {
	noPaths := strings.Fields(`Name Console FreelistType ClusterState ClusterToken Join Rebuild TakeoverWithout
		Discovery.Token Discovery.User Discovery.Password DiscoverySRV DiscoverySRVName DiscoveryFallback
		TLSSANs CipherSuites TLSMinVersion TLSMaxVersion CORS HostWhitelist ClientTLS.ServerName PeerTLS.ServerName
		ClientTLS.AllowedCNs ClientTLS.AllowedHostnames PeerTLS.AllowedCNs PeerTLS.AllowedHostnames
		Log.Logger Log.Level Log.Format Log.Rotate Metrics GRPCMetricsPrefix TracingAddress TracingServiceName TracingInstanceID
		Archive.Recipients AutoCompactionMode AutoCompactionRetention FeatureGates`)
	// These contain paths that their users resolve: listeners, dialers, tokens and the log. The other tests here cover those.
	resolvedByUser := strings.Fields(`ListenPeerURLs ListenClientURLs ListenClientHTTPURLs ListenMetricsURLs
		AdvertisePeerURLs AdvertiseClientURLs InitialCluster Discovery.Endpoints AuthToken Log.Outputs`)

	want := filepath.Join(enterNewDir(t), "relative")
	c, names := NewConfig(), map[any]string{}
	nameFields(reflect.ValueOf(c).Elem(), "", names)
	maps.DeleteFunc(names, func(p any, name string) bool {
		switch p := p.(type) {
		case *string:
			*p = "relative"
		case *[]string:
			*p = []string{"relative"}
		default:
			return true
		}
		return false
	})
	anchored := c.anchored(userfile.CurrentWorkDir())
	for _, name := range names {
		name = name[1:]
		got := strings.Trim(fmt.Sprint(field(anchored, strings.Split(name, ".")...)), "[]")
		listed := slices.Contains(noPaths, name) || slices.Contains(resolvedByUser, name)
		if listed && got != "relative" || !listed && got != want {
			t.Errorf("Config.%s becomes %q: if it is a path, add it to paths.go, and otherwise to this test", name, got)
		}
	}
}

// enterNewDir changes to a new directory whose path is short enough for sockets, and returns that path.
func enterNewDir(t *testing.T) string {
	dir := userfile.RealPath(must.Get(os.MkdirTemp("", "d"))(t))
	t.Cleanup(func() { must.OK(t, os.RemoveAll(dir)) })
	t.Chdir(dir)
	return dir
}

func wantEmptyDir(t *testing.T, dir string) {
	t.Helper()
	if found := must.Get(os.ReadDir(dir))(t); len(found) > 0 {
		t.Errorf("%s has got the files %v", dir, found)
	}
}

// fillWAL writes enough for several files of the WAL, closes the node, and checks that dir has all keys.
func fillWAL(t *testing.T, n *Node, dir, walDir string) {
	t.Helper()
	const keys = 60
	for i := range keys {
		must.Get(n.Client().Put(testContext(t), fmt.Sprint("fill/", i), strings.Repeat("v", 10_000)))(t)
	}
	must.OK(t, n.Close())
	c := NewTestConfig(dir)
	c.WALDir, c.Logger = walDir, zap.NewNop()
	again := ready(t, start(t, c))
	for i := range keys {
		if r := must.Get(again.Client().Get(testContext(t), fmt.Sprint("fill/", i)))(t); len(r.Kvs) != 1 {
			t.Fatalf("key %d is lost", i)
		}
	}
}

// The program leaves while Start runs, before the node has opened anything.
func TestNodeStaysWithItsFiles(t *testing.T) {
	elsewhere, home := enterNewDir(t), enterNewDir(t)
	must.OK(t, os.WriteFile("secret", secret.New(), 0o600), os.WriteFile("jwt", []byte(strings.Repeat("k", 32)), 0o600))
	c := NewTestConfig("data")
	c.WALDir, c.Backup.Dir, c.Archive.URL, c.Audit.Path, c.SecretFile = "wal", "backups", "archive", "audit", "secret"
	c.AuthToken = "jwt,sign-method=HS256,priv-key=jwt"
	c.ListenClientURLs = []string{"unixs://client:1"}
	c.Logger = zap.NewNop()
	remote := must.Get(client.New(c.ListenClientURLs, client.WithSecretFile("secret")))(t)
	defer remote.Close()

	c.workDir = userfile.CurrentWorkDir()
	t.Chdir(elsewhere)
	n := ready(t, start(t, c))
	must.Get(remote.Put(testContext(t), "key", "value"))(t)
	for _, pattern := range []string{"backups/*.db", "archive/*", "audit", "client:1"} {
		awaitTrue(t, pattern, func() bool { return len(must.Get(filepath.Glob(filepath.Join(home, pattern)))(t)) > 0 })
	}
	fillWAL(t, n, filepath.Join(home, "data"), filepath.Join(home, "wal"))
	wantEmptyDir(t, elsewhere)
}

func TestOpenStaysWithItsDirectory(t *testing.T) {
	elsewhere, home := enterNewDir(t), enterNewDir(t)
	n := must.Get(Open(testContext(t), "data"))(t)
	defer n.Close()
	t.Chdir(elsewhere)
	fillWAL(t, n, filepath.Join(home, "data"), "")
	wantEmptyDir(t, elsewhere)
}

// A deployment points the link "current" to the next release while the previous one runs.
func TestDataDoNotFollowChangedLink(t *testing.T) {
	first, second, link := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "current")
	must.OK(t, os.Symlink(first, link))
	n := ready(t, start(t, NewTestConfig(filepath.Join(link, "data"))))
	must.OK(t, os.Remove(link), os.Symlink(second, link))
	fillWAL(t, n, filepath.Join(first, "data"), "")
	wantEmptyDir(t, second)
}

func TestMembersKeepRelativeSockets(t *testing.T) {
	elsewhere := enterNewDir(t)
	enterNewDir(t)
	home := userfile.CurrentWorkDir()
	t.Chdir(elsewhere)
	var nodes []*Node
	for _, name := range []string{"a", "b"} {
		c := NewTestConfig(name)
		c.Name, c.Logger, c.workDir = name, zap.NewNop(), home
		c.ListenPeerURLs, c.InitialCluster = []string{"unix://" + name + ":1"}, "a=unix://a:1,b=unix://b:1"
		nodes = append(nodes, start(t, c))
	}
	for _, n := range nodes {
		ready(t, n)
	}
	wantEmptyDir(t, elsewhere)
}

func TestStartAfterFullDiskFindsSameFiles(t *testing.T) {
	elsewhere := enterNewDir(t)
	enterNewDir(t)
	c := NewTestConfig("data")
	cause := withWorkDir(syscall.ENOSPC, userfile.CurrentWorkDir())
	if !IsDiskFull(cause) {
		t.Errorf("%v is not recognized", cause)
	}
	t.Chdir(elsewhere)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_ = AwaitSpace(ctx, c, cause) // returns at once
	ready(t, start(t, c))
	wantEmptyDir(t, elsewhere)
}

// A place on another machine must not pass as a local path because it was made absolute.
func TestMistakesAreFoundInTypedPaths(t *testing.T) {
	enterNewDir(t)
	c := NewTestConfig("data")
	c.Backup.Dir, c.Logger = "s3://bucket/coordd", zap.NewNop()
	n, err := Start(testContext(t), c)
	must.OK(t, n.Close())
	if err == nil || !strings.Contains(err.Error(), "looks like a URL") {
		t.Errorf("got %v", err)
	}
}

func TestRotatedLogStaysInItsDirectory(t *testing.T) {
	elsewhere, home := enterNewDir(t), enterNewDir(t)
	o := NewConfig().Log
	o.Outputs, o.Rotation = []string{"log"}, true
	lg, closeLog, err := NewLogger(o, io.Discard, io.Discard)
	must.OK(t, err)
	t.Chdir(elsewhere)
	lg.Info("moved")
	must.OK(t, closeLog())
	if text := must.Get(os.ReadFile(filepath.Join(home, "log")))(t); !strings.Contains(string(text), "moved") {
		t.Errorf("the log has %q", text)
	}
	wantEmptyDir(t, elsewhere)
}

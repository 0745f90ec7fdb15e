package embed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/pkg/transport"
)

// eventually repeats a request until the body of the response contains a text.
func eventually(t *testing.T, url, text string) (code int, body string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; <-time.After(10 * time.Millisecond) {
		if code, body = get(t, url); strings.Contains(body, text) {
			return code, body
		}
		if time.Now().After(end) {
			t.Fatalf("%s: %d %q, want %q", url, code, body, text)
		}
	}
}

// A member without a majority answers health checks, and tells clients what it waits for.
func TestWaitingMember(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	network := NewNetwork()
	cfg := memberConfig(t, network, t.TempDir(), 0)
	cfg.ListenClientURLs, cfg.ListenMetricsURLs = []string{"http://127.0.0.1:0"}, []string{"http://127.0.0.1:0"}
	n := start(t, cfg)
	url, monitor := n.ClientURLs()[0], n.listeners.metrics[0].url
	const reason = "waits for more members: 1 of 3 are connected; there is no connection to http://m1:2380, http://m2:2380"
	for _, base := range []string{url, monitor} {
		if code, body := eventually(t, base+"/readyz", reason); code != 503 || !strings.HasPrefix(body, "[-]member failed: ") {
			t.Errorf("/readyz: %d %q", code, body)
		}
		code, body := get(t, base+"/health")
		var health struct{ Health, Reason string }
		if err := json.Unmarshal([]byte(body), &health); err != nil || code != 503 || health.Health != "false" || !strings.Contains(health.Reason, reason) {
			t.Errorf("/health: %d %q, %v", code, body, err)
		}
		if code, body := get(t, base+"/livez"); code != 200 || body != "ok\n" {
			t.Errorf("/livez: %d %q", code, body)
		}
		if code, body := get(t, base+"/metrics"); code != 200 || !strings.Contains(body, "etcd_server_has_leader 0") {
			t.Errorf("/metrics: %d %q", code, body)
		}
	}
	if code, body := get(t, url+"/version"); code != 200 || !strings.Contains(body, `"etcdserver":"`+APIVersion+`","etcdcluster":"not_decided"`) {
		t.Errorf("/version: %d %q", code, body)
	}
	if code, _ := get(t, monitor+"/version"); code != 404 {
		t.Errorf("the metrics listener has /version: %d", code)
	}
	if code, body := get(t, url+"/v1/kv/k"); code != 503 || !strings.Contains(body, `"code":14`) || !strings.Contains(body, reason) {
		t.Errorf("a read: %d %q", code, body)
	}
	rebound, err := http.NewRequestWithContext(testContext(t), http.MethodGet, url+"/version", nil)
	wantNoError(t, err, "make a request")
	rebound.Host = "rebound.example"
	rebound.Close = true
	resp, err := http.DefaultClient.Do(rebound)
	wantNoError(t, err, "use another name")
	if _ = resp.Body.Close(); resp.StatusCode != http.StatusMisdirectedRequest {
		t.Errorf("a host that is not permitted: %s", resp.Status)
	}
	conn, err := grpc.NewClient(strings.TrimPrefix(url, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	wantNoError(t, err, "connect")
	defer conn.Close() // error ignored: the test is over
	_, err = services.NewKVClient(conn).Range(testContext(t), &rpcpb.RangeRequest{Key: []byte("k")})
	if text := status.Convert(err).Message(); status.Code(err) != codes.Unavailable || !strings.HasPrefix(text, errs.NotReady) || !strings.Contains(text, reason) {
		t.Errorf("a call: %v", err)
	}
	st, err := services.NewMaintenanceClient(conn).Status(testContext(t), &rpcpb.StatusRequest{})
	if err != nil || !strings.Contains(strings.Join(st.Errors, "; "), reason) {
		t.Errorf("the status: %v, %v", st, err)
	}
	start(t, memberConfig(t, network, t.TempDir(), 1))
	ready(t, n)
	if code, body := get(t, url+"/readyz"); code != 200 {
		t.Errorf("/readyz of the running member: %d %q", code, body)
	}
}

// While a member becomes ready, no connection is refused, and early calls wait.
func TestBecomesReady(t *testing.T) {
	network := NewNetwork()
	cfg := memberConfig(t, network, t.TempDir(), 0)
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	n := start(t, cfg)
	url := n.ClientURLs()[0]
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	checked := make(chan error, 1)
	go func() { // uses new connections until the member has been ready for a while
		var err error
		for after := 0; after < 20 && err == nil; {
			var resp *http.Response
			if resp, err = web.Get(url + "/livez"); err == nil { // needs no context: the server answers or is closed
				_ = resp.Body.Close()
				if resp.StatusCode != http.StatusOK {
					err = errors.New(resp.Status)
				}
			}
			select {
			case <-n.Ready():
				after++
			default:
			}
		}
		checked <- err
	}()
	written := make(chan error, 3)
	for i := range cap(written) { // of which one probably waits while the member becomes ready
		c, err := client.New([]string{url})
		wantNoError(t, err, "client")
		defer c.Close()
		go func() {
			_, err := c.Put(testContext(t), fmt.Sprint("k", i), "v")
			written <- err
		}()
	}
	start(t, memberConfig(t, network, t.TempDir(), 1))
	for range cap(written) {
		wantNoError(t, <-written, "an early write")
	}
	wantNoError(t, <-checked, "/livez")
}

// A member delays a connection for at most startWait, also if its start ends meanwhile without a member that serves.
// coordd status depends on that.
func TestAdmissionTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, memberConfig(t, NewNetwork(), t.TempDir(), 0))
		time.Sleep(time.Second)
		admit := func(want time.Duration) {
			t.Helper()
			begin := time.Now()
			if !n.front.admit(nil) || time.Since(begin) != want {
				t.Errorf("a connection has waited for %v, want %v", time.Since(begin), want)
			}
		}
		admit(1500 * time.Millisecond)
		time.AfterFunc(1400*time.Millisecond, n.front.endStart)
		admit(1400 * time.Millisecond)
		admit(headStart)
	})
}

// A client that has another endpoint is not disturbed by a member that waits.
func TestClientOfWaitingMember(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	cfg := memberConfig(t, NewNetwork(), t.TempDir(), 0)
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	waiting := start(t, cfg)
	eventually(t, waiting.ClientURLs()[0]+"/readyz", "waits for more members")
	cfg = NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	running := ready(t, start(t, cfg))
	for i := range 4 {
		c, err := client.New(append(waiting.ClientURLs(), running.ClientURLs()...))
		wantNoError(t, err, "client")
		if _, err := c.Put(testContext(t), fmt.Sprint("k", i), "v"); err != nil {
			t.Error(err)
		}
		c.Close()
	}
}

// A member that looks for a cluster answers before Start returns. It refuses clients without a certificate, as
// later.
func TestWaitingForCluster(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t)
	files := ca.Issue(t.TempDir(), "member", "127.0.0.1")
	address := testport.Address(t)
	cfg := NewTestConfig(filepath.Join(t.TempDir(), "data"))
	cfg.Join, cfg.Expect = []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}, 3
	cfg.ListenPeerURLs, cfg.AdvertisePeerURLs = []string{"http://127.0.0.1:0"}, []string{"http://127.0.0.1:1"}
	cfg.ListenClientURLs = []string{"https://" + address}
	cfg.ClientTLS = TLSOptions{CertFile: files.CertFile, KeyFile: files.KeyFile, TrustedCAFile: ca.File, ClientCertAuth: true}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := Start(ctx, cfg)
		ended <- err
	}()
	read := func(path string, o transport.TLSOptions) string {
		o.TrustedCAFile = ca.File
		secure, err := o.Client()
		wantNoError(t, err, "read the files of the client")
		tr := &http.Transport{DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return secure.Handshake(ctx, conn, "127.0.0.1")
		}}
		defer tr.CloseIdleConnections()
		r, err := (&http.Client{Transport: tr}).Get("https://" + address + path) // needs no context: the server answers or is closed
		if err != nil {
			return err.Error()
		}
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		wantNoError(t, err, "read a response")
		return string(body)
	}
	for end := time.Now().Add(time.Minute); ; <-time.After(10 * time.Millisecond) {
		got := read("/readyz", transport.TLSOptions{CertFile: files.CertFile, KeyFile: files.KeyFile})
		if strings.Contains(got, "1 of 3 members are here") {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("/readyz: %s", got)
		}
	}
	if got := read("/metrics", transport.TLSOptions{CertFile: files.CertFile, KeyFile: files.KeyFile}); !strings.Contains(got, "\netcd_server_has_leader 0\n") {
		t.Errorf("/metrics lacks what alerts look at: %s", got)
	}
	if got := read("/livez", transport.TLSOptions{}); got == "ok\n" {
		t.Error("a client without a certificate got an answer")
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("Start returned %v", err)
	}
	ln, err := net.Listen("tcp", address)
	wantNoError(t, err, "listen after Start has failed")
	_ = ln.Close()
}

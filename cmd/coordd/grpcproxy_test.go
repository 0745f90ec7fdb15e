package main

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// Clients reach a member through the proxy with TLS, and the proxy ends by a signal although a client watches.
func TestGRPCProxy(t *testing.T) {
	args, url := serverFlags(t)
	member, ended, stopMember := background(t, args...)
	defer stopMember()
	member.wait(t, `"msg":"ready to serve client requests"`, 1, ended)
	address := fmt.Sprintf("127.0.0.1:%d", testport.Reserve(t, 1))
	proxy, ended, stop := background(t, "grpc-proxy", "start", "--listen-addr", address, "--endpoints", url,
		"--auto-tls", "--data-dir", filepath.Join(t.TempDir(), "proxy"), "--metrics-addr", "http://127.0.0.1:0", "--namespace", "app/")
	defer stop()
	proxy.wait(t, `"msg":"ready to proxy client requests"`, 1, ended)
	flags := []string{"--endpoints", "https://" + address, "--insecure-skip-tls-verify"}
	if code, _, text := exec(t, nil, append([]string{"put", "k", "v"}, flags...)...); code != 0 {
		t.Fatalf("exit %d: %s", code, text)
	}
	if code, out, text := exec(t, nil, "get", "app/k", "--endpoints", url); code != 0 || !strings.Contains(out, "v") {
		t.Errorf("exit %d: %s%s", code, out, text)
	}
	watcher, _, stopWatch := background(t, append([]string{"watch", "--rev", "1", "k"}, flags...)...)
	defer stopWatch()
	watcher.wait(t, "v\n", 1, nil)
	if code := stop(); code != 0 {
		t.Errorf("exit %d:\n%s", code, proxy)
	}
}

// Wrong flags of the proxy are errors that name them.
func TestGRPCProxyFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"--endpoints=2379":        "only a port",
		"--listen-addr=127.0.0.1": "--listen-addr",
		"--metrics-addr=nowhere":  "--metrics-addr",
		"--resolver-prefix=p":     "--resolver-ttl",
		"--resolver-user=u":       "--resolver-prefix",
		"--resolver-prefix=p --resolver-ttl=9 --resolver-user=u":                                    "--resolver-password-file",
		"--resolver-prefix=p --resolver-ttl=9 --resolver-user=u --resolver-password-file=missing":   "missing",
		"--resolver-prefix=p --resolver-ttl=9 --resolver-user=u --resolver-password-file=/dev/null": "is empty",
		"--max-send-bytes=0":                       "--max-send-bytes",
		"--max-recv-bytes=-1":                      "--max-recv-bytes",
		"--trusted-ca-file=ca.pem":                 "--cert-file",
		"--cacert=missing.pem":                     "missing.pem",
		"--cert-file=missing.pem":                  "missing.pem",
		"--discovery-srv=.invalid":                 "--discovery-srv",
		"--auto-tls --tls-min-version=1":           "--tls-min-version",
		"--auto-tls --self-signed-cert-validity=0": "--self-signed-cert-validity",
	} {
		args := append([]string{"grpc-proxy", "start", "--data-dir=" + t.TempDir()}, strings.Fields(flags)...)
		if code, _, text := exec(t, nil, args...); code != 1 || !strings.Contains(text, want) {
			t.Errorf("%s: exit %d: %s", flags, code, text)
		}
	}
}

// The proxy lists itself as the only member, and has the metrics of a member that requires a certificate.
func TestGRPCProxyStandsForMember(t *testing.T) {
	testenv.SkipLong(t)
	ca := testcert.New(t)
	pair := ca.Issue(t.TempDir(), "", "127.0.0.1")
	args, url := serverFlags(t)
	secure := strings.Replace(url, "http:", "https:", 1)
	member, ended, stopMember := background(t, append(args, "--listen-client-urls", secure, "--advertise-client-urls", secure,
		"--cert-file", pair.CertFile, "--key-file", pair.KeyFile, "--trusted-ca-file", ca.File)...)
	defer stopMember()
	member.wait(t, `"msg":"ready to serve client requests"`, 1, ended)
	var address string
	for _, advertised := range []string{"", "localhost:1"} {
		address = fmt.Sprintf("127.0.0.1:%d", testport.Reserve(t, 1))
		flags := []string{"grpc-proxy", "start", "--listen-addr", address, "--endpoints", secure, "--cert", pair.CertFile, "--key", pair.KeyFile, "--cacert", ca.File}
		if advertised != "" {
			flags = append(flags, "--advertise-client-url", advertised)
		}
		proxy, ended, stop := background(t, flags...)
		defer stop()
		proxy.wait(t, `"msg":"ready to proxy client requests"`, 1, ended)
		_, list, text := exec(t, nil, "member", "list", "--endpoints", address)
		if !strings.Contains(list, cmp.Or(advertised, "http://"+address)) || strings.Contains(list, secure) {
			t.Errorf("members: %s%s", list, text)
		}
	}
	metrics := func(path string, ofMember bool) {
		t.Helper()
		resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + address + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if page := string(b); err != nil || strings.Contains(page, "\netcd_server_has_leader 1") != ofMember ||
			!strings.Contains(page, "\ncoordd_proxy_cluster_watches ") || strings.Count(page, "\ngo_goroutines ") != 1 {
			t.Errorf("%s: %v\n%s", path, err, page)
		}
	}
	metrics("/metrics", true)
	metrics("/proxy/metrics", false)
	stopMember()
	metrics("/metrics", false)
}

package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// Clients reach a member through the gateway, which ends by a signal although clients are connected.
func TestGateway(t *testing.T) {
	testenv.SkipLong(t)
	args, url := serverFlags(t)
	member, ended, stopMember := background(t, args...)
	defer stopMember()
	member.wait(t, `"msg":"ready to serve client requests"`, 1, ended)
	address := fmt.Sprintf("127.0.0.1:%d", testport.Reserve(t, 1))
	gateway, ended, stop := background(t, "gateway", "start", "--listen-addr", address, "--endpoints", "127.0.0.1:1,"+url+"/v3")
	defer stop()
	gateway.wait(t, `"msg":"ready to proxy client requests"`, 1, ended)
	if code, _, text := exec(t, nil, "put", "--endpoints", address, "k", "v"); code != 0 {
		t.Fatalf("exit %d: %s", code, text)
	}
	watcher, _, stopWatch := background(t, "watch", "--endpoints", address, "--rev", "1", "k")
	defer stopWatch()
	watcher.wait(t, "v\n", 1, nil)
	if code := stop(); code != 0 {
		t.Errorf("exit %d:\n%s", code, gateway)
	}
}

// Release 0.3 starts with these endpoints, and can use the first.
func TestGatewayKeepsDoubtfulEndpoints(t *testing.T) {
	address := fmt.Sprintf("127.0.0.1:%d", testport.Reserve(t, 1))
	member := fmt.Sprintf("127.0.0.1:%d", testport.Reserve(t, 1))
	gateway, ended, stop := background(t, "gateway", "start", "--listen-addr", address,
		"--endpoints", "m1=http://"+member+",127.0.0.1:99999")
	defer stop()
	gateway.wait(t, `"msg":"using a doubtful endpoint","address":"`+member+`"`, 1, ended)
	gateway.wait(t, `"msg":"ready to proxy client requests"`, 1, ended)
}

// Wrong flags of the gateway are errors that name them.
func TestGatewayFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"--endpoints=2379":         "only a port",
		"--endpoints=unix:///a/b":  "use the form host:port",
		"--listen-addr=http://a:1": "write a:1",
		"--endpoints=":             "--endpoints",
		"--listen-addr=127.0.0.1":  "--listen-addr",
		"--retry-delay=0s":         "--retry-delay",
		"--discovery-srv=.invalid": "--discovery-srv",
	} {
		code, _, text := exec(t, nil, "gateway", "start", flags)
		if code != 1 || !strings.Contains(text, want) {
			t.Errorf("%s: exit %d: %s", flags, code, text)
		}
	}
}

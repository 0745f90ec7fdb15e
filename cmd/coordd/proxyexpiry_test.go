package main

import (
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testcert"
)

func TestProxyWarnsOfExpiringCA(t *testing.T) {
	args, url := serverFlags(t)
	_, _, stopMember := background(t, args...)
	defer stopMember()
	ca := testcert.New(t)
	ca.Validity = 365 * 24 * time.Hour
	pair := ca.Issue(t.TempDir(), "proxy", "127.0.0.1")
	out, done, stop := background(t, "grpc-proxy", "start", "--endpoints", url, "--listen-addr", "127.0.0.1:0",
		"--cert-file", pair.CertFile, "--key-file", pair.KeyFile, "--trusted-ca-file", ca.File)
	defer stop()
	out.wait(t, `replace it","subject":"CN=test authority`, 1, done)
}

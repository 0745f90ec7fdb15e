//go:build unix

package transport_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/pkg/transport"
)

// Both ends follow the renewal of their own files, and not the files of that name in the new working directory.
func TestRelativeFilesStayInTheirDirectory(t *testing.T) {
	ca, home, elsewhere := testcert.New(t), t.TempDir(), t.TempDir()
	ca.Issue(home, "first", "localhost")
	ca.Issue(elsewhere, "stranger", "localhost")
	ca.Trust(filepath.Join(home, "ca.pem"))
	ca.Revoke(filepath.Join(home, "crl.pem"))
	t.Chdir(home)
	o := transport.TLSOptions{CertFile: "cert.pem", KeyFile: "key.pem", TrustedCAFile: "ca.pem", CRLFile: "crl.pem"}
	o.OnReload = func(_ []string, err error) { must.OK(t, err) }
	server, client := must.Get(o.Server())(t), must.Get(o.Client())(t)

	t.Chdir(elsewhere)
	ca.Issue(home, "renewed", "localhost")
	server.Recheck()
	for _, got := range []string{server.Certificate().Subject.CommonName, client.Certificate().Subject.CommonName} {
		if got != "renewed" {
			t.Errorf("the certificate is that of %s", got)
		}
	}
}

func TestListenerRemovesOnlyItsOwnSocket(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	ln := must.Get(transport.Listen(t.Context(), "unix://socket:1"))(t)
	t.Chdir(t.TempDir())
	must.OK(t, os.WriteFile("socket:1", nil, 0o600))
	must.OK(t, ln.Close())
	must.Get(os.Stat("socket:1"))(t)
	if left := must.Get(os.ReadDir(home))(t); len(left) > 0 {
		t.Errorf("the listener has left %v", left)
	}
}

package embed

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport"
)

// The client of a node may do everything, also when authentication is enabled while it is in use. Clients
// from the network need credentials then.
func TestClientWithAuthentication(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	cfg := NewTestConfig(filepath.Join(t.TempDir(), "data"))
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	n := ready(t, start(t, cfg))
	ctx, c := testContext(t), n.Client()
	lease, err := c.Grant(ctx, 5)
	wantNoError(t, err, "grant")
	k := c.KeepAlive(ctx, client.LeaseID(lease.GetID()))
	defer k.Close()
	w := c.Watch(ctx, "k", client.WithRev(1))
	defer w.Close()
	_, err = c.Put(ctx, "k", "1")
	wantNoError(t, err, "put")
	_, err = w.Next(ctx)
	wantNoError(t, err, "watch")

	_, err = c.Users().Add(ctx, "root", "pw")
	wantNoError(t, err, "add root")
	_, err = c.Users().GrantRole(ctx, "root", "root")
	wantNoError(t, err, "grant the role root")
	_, err = c.Users().Enable(ctx)
	wantNoError(t, err, "enable authentication")

	_, err = c.Put(ctx, "k", "2")
	wantNoError(t, err, "put with authentication")
	_, err = w.Next(ctx)
	wantNoError(t, err, "watch with authentication")
	for range 2 { // the first one may be from before
		select {
		case <-k.Renewed():
		case <-ctx.Done():
			t.Fatal("the lease is not renewed with authentication")
		}
	}
	wantNoError(t, k.Err(), "keep alive with authentication")

	remote, err := client.New(n.ClientURLs())
	wantNoError(t, err, "new client")
	defer remote.Close()
	if _, err := remote.Get(ctx, "k"); !errors.Is(err, errs.ErrUserEmpty) {
		t.Errorf("a client without credentials: got %v, want %v", err, errs.ErrUserEmpty)
	}
}

// The common name of a client's certificate is its user, unless the client has logged in. Without a
// certificate for a user, the client is refused.
func TestCertificateIsTheUser(t *testing.T) {
	ca := testcert.New(t)
	server := ca.Issue(t.TempDir(), "server", "127.0.0.1")
	cfg := NewTestConfig(filepath.Join(t.TempDir(), "data"))
	cfg.BcryptCost = 4
	cfg.ListenClientURLs = []string{"https://127.0.0.1:0"}
	cfg.ClientTLS = TLSOptions{CertFile: server.CertFile, KeyFile: server.KeyFile, TrustedCAFile: ca.File, ClientCertAuth: true}
	n := ready(t, start(t, cfg))
	ctx, users := testContext(t), n.Client().Users()
	_, err := users.Add(ctx, "root", "pw")
	wantNoError(t, err, "add root")
	_, err = users.GrantRole(ctx, "root", "root")
	wantNoError(t, err, "grant the role root")
	_, err = users.AddWithoutPassword(ctx, "worker")
	wantNoError(t, err, "add worker")
	_, err = users.AddRole(ctx, "r")
	wantNoError(t, err, "add a role")
	_, err = users.Grant(ctx, "r", client.PermitReadWrite, "k")
	wantNoError(t, err, "grant a permission")
	_, err = users.GrantRole(ctx, "worker", "r")
	wantNoError(t, err, "grant the role")
	_, err = users.Enable(ctx)
	wantNoError(t, err, "enable authentication")

	for _, x := range []struct {
		name, key string
		opts      []client.Option
		want      error
	}{
		{"worker", "k", nil, nil},
		{"worker", "other", nil, errs.ErrPermissionDenied},
		{"worker", "other", []client.Option{client.WithCredentials("root", "pw")}, nil},
		{"worker", "k", []client.Option{client.WithToken("invalid")}, errs.ErrInvalidAuthToken},
		{"worker", "k", []client.Option{client.WithCredentials("worker", "")}, errs.ErrNoPasswordUser},
		{"stranger", "k", nil, errs.ErrPermissionDenied},
		{"", "k", nil, errs.ErrUserEmpty},
	} {
		pair := ca.Issue(t.TempDir(), x.name)
		files := transport.TLSOptions{TrustedCAFile: ca.File, CertFile: pair.CertFile, KeyFile: pair.KeyFile}
		c, err := client.New(n.ClientURLs(), append(x.opts, client.WithTLSFiles(files))...)
		wantNoError(t, err, "new client")
		if _, err := c.Put(ctx, x.key, "v"); !errors.Is(err, x.want) {
			t.Errorf("certificate of %q, %d options, key %s: %v, want %v", x.name, len(x.opts), x.key, err, x.want)
		}
		wantNoError(t, c.Close(), "close")
	}
}

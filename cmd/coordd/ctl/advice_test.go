package ctl

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testcert"
)

// A call that is refused because of its user names the user, also one from a certificate.
func TestAdviceNamesUser(t *testing.T) {
	ca := testcert.New(t)
	server := ca.Issue(t.TempDir(), "server", "127.0.0.1")
	serve := func(tls embed.TLSOptions) string {
		cfg := embed.NewTestConfig(t.TempDir())
		cfg.ListenClientURLs, cfg.ClientTLS = []string{"https://127.0.0.1:0"}, tls
		n, err := embed.Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		u := n.Client().Users()
		if _, err := u.Add(t.Context(), root, "secret"); err != nil {
			t.Fatal(err)
		}
		if err := makeRoot(t.Context(), u); err != nil {
			t.Fatal(err)
		}
		if _, err := u.Enable(t.Context()); err != nil {
			t.Fatal(err)
		}
		return n.ClientURLs()[0]
	}
	strict := serve(embed.TLSOptions{CertFile: server.CertFile, KeyFile: server.KeyFile, TrustedCAFile: ca.File, ClientCertAuth: true})
	open := serve(embed.TLSOptions{CertFile: server.CertFile, KeyFile: server.KeyFile})
	bob := ca.Issue(t.TempDir(), "bob")
	for _, x := range []struct{ endpoint, want string }{
		{strict, `--cert names the user "bob", who has no role`},
		{open, "the member took no user name from --cert"},
	} {
		_, output, code := (&tool{}).runWith(t.Context(), new(net.Dialer).DialContext, "get", "k", "--endpoints", x.endpoint, "--command-timeout", "1m",
			"--cacert", ca.File, "--cert", bob.CertFile, "--key", bob.KeyFile)
		if code != cli.ExitFailed || !strings.Contains(output, x.want) {
			t.Errorf("exit %d, want %q in\n%s", code, x.want, output)
		}
	}
}

// The health of an endpoint that cannot be reached contains the reason.
func TestHealthHasReason(t *testing.T) {
	ca := testcert.New(t)
	server := ca.Issue(t.TempDir(), "server", "127.0.0.1")
	cfg := embed.NewTestConfig(t.TempDir())
	cfg.ListenClientURLs, cfg.ClientTLS = []string{"https://127.0.0.1:0"}, embed.TLSOptions{CertFile: server.CertFile, KeyFile: server.KeyFile}
	n, err := embed.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	var output string
	for _, limit := range []string{"1s", "10s", "100s"} { // a busy machine may need more time for a handshake
		_, output, _ = (&tool{}).runWith(t.Context(), new(net.Dialer).DialContext, "endpoint", "health",
			"--endpoints", n.ClientURLs()[0], "--cacert", testcert.New(t).File, "--command-timeout", limit)
		if strings.Contains(output, "certificate signed by unknown authority") {
			return
		}
	}
	t.Error(output)
}

// The examples begin with the command: coordd with a flag first is a server.
func TestExamplesBeginWithCommand(t *testing.T) {
	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		for line := range strings.Lines(c.Example) {
			if _, rest, found := strings.Cut(line, "coordd "); found && strings.HasPrefix(rest, "-") {
				t.Errorf("%s: the example %q starts a server", c.Name(), strings.TrimSpace(line))
			}
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	for _, c := range Commands() {
		check(c)
	}
}

// A member that starts in a shell with the variables of the commands does not warn about them.
func TestServerKnowsVariablesOfCommands(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(settings).register(flags)
	var environ []string
	flags.VisitAll(func(f *pflag.Flag) {
		if isServerFlag(f.Name) || f.Name == "secret-file" { // members and commands share the secret
			return
		}
		environ = append(environ, "COORDD_"+strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))+"=1")
	})
	loaded, err := embed.Load(nil, environ)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range loaded.Notes {
		if strings.Contains(n.Text, "environment variable") {
			t.Errorf("%s %v", n.Text, n.Fields)
		}
	}
}

// A member ends the watch of revoked credentials with the same error as that of a user without the role.
func TestDenialOfCredentialsNamesBothCauses(t *testing.T) {
	cn := &connection{credentials: t.TempDir()}
	var advised *cli.Advised
	if err := cn.advise(&watchEnded{errs.ErrPermissionDenied}); !errors.As(err, &advised) ||
		!strings.Contains(advised.Step, "were revoked") || !strings.HasPrefix(advised.Step, `user "" has no role`) {
		t.Errorf("got %#v", err)
	}
}

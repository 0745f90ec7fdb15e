package ctl

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/secret"
)

// overruled returns the shared flags whose variables do not apply, because the caller has chosen
// another way to log in. The command line wins. Among variables, the secret comes last, since it is
// often set for a member on the same machine.
func (s *settings) overruled(f *pflag.FlagSet) (names []string) {
	typed := func(name string) bool { return f.Changed(name) && f.Lookup(name).Value.String() != "" }
	given := func(name string) bool {
		_, value := s.variable(name)
		return typed(name) || !f.Changed(name) && value != ""
	}
	logins := []string{"credentials", "cert", "user", "auth-jwt-token"}
	switch {
	case f.Lookup("credentials") == nil: // the command does not log in, but may need the secret, as rebuild does
		return nil
	case typed("credentials"):
		names = []string{"secret-file", "cacert", "cert", "key", "auth-jwt-token"}
		if !typed("user") && !typed("password") { // a login would replace the user of the certificate
			names = append(names, "user", "password")
		}
		return names
	case typed("secret-file"), s.issues:
		return []string{"credentials", "cert", "key"}
	case typed("cert"), typed("cacert") && given("credentials"):
		return []string{"credentials", "secret-file"}
	case given("credentials"):
		return []string{"secret-file", "cacert", "cert", "key"}
	case slices.ContainsFunc(logins, given), slices.ContainsFunc(logins, f.Changed):
		// An empty flag counts, so that an unset variable in a script does not make it root.
		return []string{"secret-file"}
	}
	return nil
}

// readIdentity opens --secret-file, and sets the files of --credentials as if their own flags named
// them. The names of the flags begin with prefix.
func (cn *connection) readIdentity(prefix string) error {
	err := cmp.Or(secret.CheckPath(cn.secretFile), secret.CheckPath(cn.credentials))
	switch {
	case err != nil:
	case cn.credentials != "" && cmp.Or(cn.secretFile, cn.ca, cn.cert, cn.key) != "":
		return cli.Errorf(cli.ExitArguments, "%[1]scredentials takes the place of %[1]ssecret-file, %[1]scacert, %[1]scert and %[1]skey: omit them", prefix)
	case cn.credentials != "":
		cn.ca = filepath.Join(cn.credentials, secret.CAFile)
		cn.cert = filepath.Join(cn.credentials, secret.CertFile)
		cn.key = filepath.Join(cn.credentials, secret.KeyFile)
	case cn.secretFile != "":
		cn.secret, err = secret.Open(cn.secretFile, nil)
	}
	if err != nil {
		return cli.WithExit(cli.ExitArguments, err)
	}
	return nil
}

// askPassword splits the password from --user, unless --password is set. If there is none, it reads it from the
// standard input. The names of the two flags begin with prefix.
func (cn *connection) askPassword(cmd *cobra.Command, prefix string) (err error) {
	if cn.user == "" || cn.password != "" || cn.token != "" {
		return nil
	}
	var found bool
	if cn.user, cn.password, found = strings.Cut(cn.user, ":"); found {
		return nil
	}
	if f := cli.Stdin(cmd); f != nil {
		question := "Password: "
		if prefix != "--" {
			question = "Destination Password: "
		}
		cn.password, err = cli.ReadHidden(cmd, f, question)
		return err
	}
	if cn.password, err = cli.ReadLine(cmd); err == nil && cn.password == "" {
		return cli.Errorf(cli.ExitArguments, "no password for user %q: set %spassword, or %s",
			cn.user, prefix, keytext.Command(prefix+"user", cn.user+":PASSWORD"))
	}
	return err
}

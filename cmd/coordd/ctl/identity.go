package ctl

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/secret"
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
func (s *settings) readIdentity(prefix string) error {
	err := cmp.Or(secret.CheckPath(s.secretFile), secret.CheckPath(s.credentials))
	switch {
	case err != nil:
	case s.credentials != "" && cmp.Or(s.secretFile, s.ca, s.cert, s.key) != "":
		return fail(exitArguments, "%[1]scredentials takes the place of %[1]ssecret-file, %[1]scacert, %[1]scert and %[1]skey: omit them", prefix)
	case s.credentials != "":
		s.ca = filepath.Join(s.credentials, secret.CAFile)
		s.cert, s.key = filepath.Join(s.credentials, secret.CertFile), filepath.Join(s.credentials, secret.KeyFile)
	case s.secretFile != "":
		s.secret, err = secret.Open(s.secretFile, nil)
	}
	if err != nil {
		return &ExitError{exitArguments, err}
	}
	return nil
}

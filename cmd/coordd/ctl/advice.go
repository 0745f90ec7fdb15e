package ctl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/pkg/transport"
)

// advised is an error with advice that depends on the flags.
type advised struct {
	error
	step string
}

// Unwrap returns the error without the advice.
func (a *advised) Unwrap() error { return a.error }

// noLeader adds the endpoints to an error of members without a leader.
func noLeader(err error, endpoints []string) error {
	return &advised{err, withoutLeader(endpoints)}
}

func withoutLeader(endpoints []string) string {
	return strings.Join(endpoints, ",") + " has no leader: check with `doctor` that a majority runs"
}

// advise adds advice that depends on the flags, unless err has advice already.
func (s *settings) advise(err error) error {
	var done *advised
	var call *client.CallError
	if errors.As(err, &done) {
		return err
	}
	// The client makes only one attempt of some calls, and then does not call permanent.
	if errors.As(err, &call) && status.Code(call.Err) == codes.Unavailable && errors.As(s.permanent(call.Endpoint, call.Err), &done) {
		if err == call {
			return done
		}
		return &advised{err, done.step}
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded) && (!errors.As(err, &call) || call.Endpoint == ""):
		return &advised{err, fmt.Sprintf("check that a server runs at %s, as --endpoints says, or increase --command-timeout", strings.Join(s.endpoints, ","))}
	case errors.Is(err, errs.ErrNoLeader) && s.user != "":
		return &advised{err, withoutLeader(s.endpoints) + "; a login with a password needs a leader, even for a serializable read"}
	case errors.Is(err, errs.ErrNoLeader):
		return noLeader(err, s.endpoints)
	case errors.Is(err, errs.ErrUserEmpty) && s.credentials != "":
		return &advised{err, "--credentials are no login if they are those of a proxy, or if the endpoint is a proxy: add --user name:password"}
	case errors.Is(err, errs.ErrUserEmpty) && s.cert != "":
		return &advised{err, "authentication is enabled, and the member took no user name from --cert: set --user name:password, or start the member with --client-cert-auth"}
	case errors.Is(err, errs.ErrUserEmpty):
		return &advised{err, "authentication is enabled: set --user name:password"}
	case errors.Is(err, errs.ErrAuthFailed) && fromWindows(s.user+s.password):
		return &advised{err, "--user or --password contains a carriage return or a byte order mark: remove it"}
	case errors.Is(err, errs.ErrAuthFailed) && strings.Contains(s.user, ":"):
		return &advised{err, "with --password, all of --user is the name, including its colon: check both"}
	case !errors.Is(err, errs.ErrPermissionDenied):
		return err
	case s.user != "":
		return &advised{err, fmt.Sprintf("user %q has no role that permits this: see `user get %s --detail`", s.user, s.user)}
	case s.token != "":
		return &advised{err, "the user of the token has no role that permits this, or does not exist"}
	case s.credentials != "":
		return &advised{err, fmt.Sprintf("--credentials are those of user %q, who has no role that permits this: see `user get %[1]s --detail`", s.commonName())}
	case s.cert != "":
		return &advised{err, fmt.Sprintf("--cert names the user %q, who has no role that permits this, or does not exist: grant a role, or set --user", s.commonName())}
	}
	return err
}

// commonName returns the common name in --cert, or "" if it cannot be read.
func (s *settings) commonName() string {
	files, err := transport.TLSOptions{CertFile: s.cert, KeyFile: s.key, Files: &s.files}.Client()
	if err != nil || files.Certificate() == nil {
		return ""
	}
	return files.Certificate().Subject.CommonName
}

// adviseFlag adds the next step to an error of parsing the flags of a command.
func adviseFlag(f *pflag.FlagSet, command string, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}
	short := unknown.GetSpecifiedShortnames()
	if name, _, _ := strings.Cut(short, "="); f.Lookup(name) != nil {
		return &advised{err, fmt.Sprintf("write the name of the flag with two dashes: --%s", short)}
	}
	if short != "" {
		return &advised{err, fmt.Sprintf("if -%s is an argument, write -- before it: %s ... -- -%s", short, command, short)}
	}
	if f.Lookup("env-file") != nil && embed.Flags().Lookup(unknown.GetSpecifiedName()) != nil {
		return &advised{err, fmt.Sprintf("write the flags of the member last, after two dashes: %s ... -- --%s ...", command, unknown.GetSpecifiedName())}
	}
	return &advised{err, fmt.Sprintf("`%s --help` lists the flags", command)}
}

// Similar returns a question with the names of the sub-commands that are most similar to a name, or "" if there are none.
func Similar(c *cobra.Command, name string) string {
	for c.SuggestionsMinimumDistance = 1; c.SuggestionsMinimumDistance <= 2; c.SuggestionsMinimumDistance++ {
		if similar := c.SuggestionsFor(name); len(similar) > 0 {
			return fmt.Sprintf(" (did you mean %s?)", strings.Join(similar, " or "))
		}
	}
	return ""
}

package ctl

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/discovery"
	"github.com/coordd/coordd/cmd/coordd/internal/cliargs"
	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/cmd/coordd/internal/offline"
	"github.com/coordd/coordd/cmd/coordd/internal/output"
	"github.com/coordd/coordd/internal/base/spelling"
	"github.com/coordd/coordd/internal/secret"
	"github.com/coordd/coordd/pkg/usertext"
)

// settings has the flags that all commands share.
type settings struct {
	output.Flags
	endpoints      []string
	dialTimeout    time.Duration
	commandTimeout time.Duration
	keepAlive      time.Duration
	keepAliveWait  time.Duration
	insecure       bool
	skipVerify     bool
	cert, key, ca  string
	credentials    string
	secretFile     string
	user, password string
	token          string
	srv, srvName   string
	insecureSRV    bool
	maxRequest     int
	maxResponse    int
	debug          bool

	secret *secret.Source                   // of secretFile, or nil
	issues bool                             // the command needs the secret itself
	files  usertext.Files                   // reads cert, key and ca
	lookup func(name string) (string, bool) // returns an environment variable
	extra  []client.Option                  // for tests
}

// Commands returns new sub-commands for a root command.
func Commands() []*cobra.Command { return commands(&settings{lookup: os.LookupEnv}) }

// commands returns the sub-commands with the given settings.
func commands(s *settings) []*cobra.Command {
	list := s.online(
		newGet(s), newPut(s), newDel(s), newTxn(s), newWatch(s), newCompaction(s), newHistory(s), newRevert(s),
		newLease(s), newMember(s), newEndpoint(s), newAlarm(s), newMoveLeader(s), newDowngrade(s), newDefrag(s), newSnapshot(s),
		newLock(s), newLocks(s), newElect(s), newMakeMirror(s), newBench(s), newAuth(s), newUser(s), newRole(s), newQuota(s), newTenant(s),
		newLs(s), newDump(s), newLoad(s))
	list = append(append(list, s.online(newStatus(s), newTop(s), newConsole(s))...), newDoctor(s), newCredentials(s))
	for _, c := range list {
		s.register(c.PersistentFlags())
		prepare(c)
	}
	files := s.forFiles()
	secrets := offline.NewSecret(files)
	for _, c := range secrets.Commands() {
		s.offline(c)
	}
	for _, c := range []*cobra.Command{
		offline.NewBackup(files), secrets, offline.NewHashKV(files), offline.NewMigrate(files), newCheck(s),
		offline.NewImport(files), offline.NewRecover(files), offline.NewOverrule(files), offline.NewAbortTakeover(files),
		offline.NewRemoveDamaged(files),
	} {
		s.registerOutput(c.PersistentFlags())
		prepare(s.offline(c))
		list = append(list, c)
	}
	for _, c := range list {
		s.complete(c, c.Name())
		cliargs.ReadAsTyped(c)
		exportErrors(c)
	}
	return list
}

// online makes the commands of a list ready to use a cluster: they take missing flags from the
// environment, find the endpoints, and ask for the password.
func (s *settings) online(list ...*cobra.Command) []*cobra.Command {
	for _, c := range list {
		c.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
			if err := cmp.Or(s.fromEnvironment(cmd.Flags()), s.checkTimes(), s.readIdentity("--")); err != nil {
				return err
			}
			if s.debug {
				debugFlags(cmd.ErrOrStderr(), cmd.Flags())
			}
			if err := s.discover(cmd.Context(), net.DefaultResolver); err != nil {
				return err
			}
			if err := s.askPassword(cmd, "--"); err != nil {
				return err
			}
			s.hintAtPatterns(cmd, args)
			return nil
		}
	}
	return list
}

// onlyFiles is an annotation of offline commands.
const onlyFiles = "only files"

// offline makes c a command that uses only files.
func (s *settings) offline(c *cobra.Command) *cobra.Command {
	c.Annotations = map[string]string{onlyFiles: ""}
	c.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return s.fromEnvironment(cmd.Flags()) }
	return c
}

// forFiles returns the settings for the commands of package offline.
func (s *settings) forFiles() *offline.Settings {
	return &offline.Settings{Flags: &s.Flags, Lookup: s.lookup}
}

// prepare sets the common properties of a command and its sub-commands.
func prepare(c *cobra.Command) {
	c.SilenceErrors, c.SilenceUsage = true, true
	c.DisableFlagsInUseLine = true
	c.SetUsageTemplate(usage)
	if _, ok := c.Annotations[onlyFiles]; ok {
		c.SetUsageTemplate(usageOffline)
	}
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return &ExitError{exit.Arguments, cliargs.AdviseFlag(c.Flags(), c.CommandPath(), err)}
	})
	for _, sub := range c.Commands() {
		prepare(sub)
	}
}

// usage is a template for cobra that lists the command's own flags before the shared ones.
const usage = usageOwn + `

Connection and output:
{{if .PersistentFlags.HasAvailableFlags}}{{.PersistentFlags.FlagUsages | trimTrailingWhitespaces}}{{else}}{{.InheritedFlags.FlagUsages | trimTrailingWhitespaces}}{{end}}

These flags can also be set with environment variables, such as COORDD_ENDPOINTS or ETCDCTL_ENDPOINTS.
A flag on the command line takes precedence.
`

// usageOffline is the template for commands that use only files.
const usageOffline = usageOwn + `

Output:
  -w, --write-out string   output format: simple, json, fields or table (default "simple")
`

const usageOwn = `Usage:
  {{if .Runnable}}{{.UseLine}}{{else}}{{.CommandPath}} COMMAND{{end}}{{if .HasExample}}

Examples:
{{.Example}}{{end}}{{if .HasAvailableSubCommands}}

Commands:{{range .Commands}}{{if .IsAvailableCommand}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}{{end}}{{if .LocalNonPersistentFlags.HasAvailableFlags}}

Flags:
{{.LocalNonPersistentFlags.FlagUsages | trimTrailingWhitespaces}}{{end}}`

// register adds the shared flags to f.
func (s *settings) register(f *pflag.FlagSet) {
	f.StringSliceVar(&s.endpoints, "endpoints", []string{"127.0.0.1:2379"}, "addresses of members, separated by commas")
	f.StringVarP(&s.srv, "discovery-srv", "d", "", "DNS domain whose SRV records _etcd-client-ssl._tcp and _etcd-client._tcp replace --endpoints")
	f.StringVar(&s.srvName, "discovery-srv-name", "", "suffix of the service names in the SRV records, after a hyphen")
	f.BoolVar(&s.insecureSRV, "insecure-discovery", true, "also use SRV records of members without TLS")
	s.registerOutput(f)
	f.BoolVar(&s.Hex, "hex", false, `print bytes as \xNN and ids in hexadecimal`)
	f.DurationVar(&s.dialTimeout, "dial-timeout", 2*time.Second, "timeout for connecting to a member; 0 for 20s")
	f.DurationVar(&s.commandTimeout, "command-timeout", 5*time.Second, "timeout of the command, unless it runs until it is interrupted")
	f.DurationVar(&s.keepAlive, "keepalive-time", client.DefaultKeepAliveTime, "idle time after which the connection is pinged; at least 10s, or 0 for never")
	f.DurationVar(&s.keepAliveWait, "keepalive-timeout", 6*time.Second, "timeout for the response to a ping")
	f.BoolVar(&s.insecure, "insecure-transport", true, "connect without TLS, unless an endpoint or another flag requires TLS")
	f.BoolVar(&s.skipVerify, "insecure-skip-tls-verify", false, "accept any server certificate, for tests only")
	f.StringVar(&s.credentials, "credentials", "", "folder that the command credentials has written, for a cluster with a secret")
	f.StringVar(&s.secretFile, "secret-file", "", "file with the secret of the cluster, to connect as root")
	f.StringVar(&s.cert, "cert", "", "client certificate file in PEM format")
	f.StringVar(&s.key, "key", "", "key file of the client certificate in PEM format")
	f.StringVar(&s.ca, "cacert", "", "CA file for server certificates in PEM format")
	f.StringVar(&s.user, "user", "", "user name, or name:password; without a password, the terminal asks for it")
	f.StringVar(&s.password, "password", "", "password of --user")
	f.StringVar(&s.token, "auth-jwt-token", "", "token to use instead of a user name and password")
	f.IntVar(&s.maxRequest, "max-request-bytes", 0, "maximum size of a request; 0 for 2 MiB")
	f.IntVar(&s.maxResponse, "max-recv-bytes", 0, "maximum size of a response; 0 for no limit")
	f.BoolVar(&s.debug, "debug", false, "print the flags that are set, and each call with its duration, on the standard error")
}

func (s *settings) registerOutput(f *pflag.FlagSet) {
	f.StringVarP(&s.Format, "write-out", "w", "simple", "output format: simple, json, fields, table or protobuf")
}

// isServerFlag reports whether the server has a flag of the same name. Then the variable with the prefix
// COORDD_ belongs to the server.
func isServerFlag(name string) bool {
	return strings.HasPrefix(name, "discovery-srv") || name == "max-request-bytes"
}

// variable returns the environment variable for a shared flag. The value is empty if none is set.
func (s *settings) variable(flag string) (name, value string) {
	for _, prefix := range []string{"COORDD_", "ETCDCTL_"} {
		if prefix == "COORDD_" && isServerFlag(flag) {
			continue
		}
		name = prefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
		if value, ok := s.lookup(name); ok && value != "" {
			return name, value
		}
	}
	return "", ""
}

// fromEnvironment sets the shared flags that are missing on the command line from the environment.
func (s *settings) fromEnvironment(f *pflag.FlagSet) error {
	shared := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(settings).register(shared)
	var failed error
	overruled := s.overruled(f)
	shared.VisitAll(func(flag *pflag.Flag) {
		given := f.Lookup(flag.Name)
		if given == nil || given.Changed || failed != nil {
			return
		}
		if name, value := s.variable(flag.Name); value != "" && !slices.Contains(overruled, flag.Name) {
			if err := f.Set(flag.Name, value); err != nil {
				failed = exit.Errorf(exit.Arguments, "environment variable %s: %w", name, err)
			}
		}
	})
	if failed != nil {
		return failed
	}
	if !slices.Contains(output.Formats, s.Format) {
		return exit.Errorf(exit.Feature, "unknown output format %q; use simple, json, fields, table or protobuf", s.Format)
	}
	return cliargs.TrimLists(f)
}

// never is a duration that does not end while a command runs.
const never = 10 * 365 * 24 * time.Hour

// checkTimes returns an error if a shared flag has a duration that cannot work. It replaces 0 by what that means
// for etcdctl.
func (s *settings) checkTimes() error {
	if s.commandTimeout <= 0 {
		return exit.Errorf(exit.Arguments, "--command-timeout is %v: it must be greater than 0, such as 5s", s.commandTimeout)
	}
	const grpcDefault = 20 * time.Second
	if s.dialTimeout <= 0 {
		s.dialTimeout = grpcDefault
	}
	if s.keepAlive <= 0 {
		s.keepAlive = never
	}
	if s.keepAliveWait <= 0 {
		s.keepAliveWait = grpcDefault
	}
	return nil
}

// discover sets the endpoints to those in the SRV records of --discovery-srv, if it is set.
func (s *settings) discover(ctx context.Context, r discovery.Resolver) error {
	if s.srv == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.commandTimeout)
	defer cancel()
	found, err := discovery.Endpoints(ctx, r, s.srv, s.srvName, s.insecureSRV)
	if err != nil {
		return exit.Errorf(exit.Arguments, "--discovery-srv: %w", err)
	}
	s.endpoints = found
	return nil
}

// connect returns a client of the given endpoints, or of those in --endpoints if there are none.
func (s *settings) connect(endpoints ...string) (*client.Client, error) {
	if len(endpoints) == 0 {
		endpoints = s.endpoints
	}
	opts := []client.Option{
		client.WithDialTimeout(s.dialTimeout), client.WithHTTPProxy(http.ProxyFromEnvironment),
		client.WithKeepAlive(s.keepAlive, s.keepAliveWait),
		client.WithPermanentErrors(s.permanent), client.WithIdleChecks(time.Second),
	}
	if s.maxRequest > 0 {
		opts = append(opts, client.WithMaxSendBytes(s.maxRequest))
	}
	if s.maxResponse > 0 {
		opts = append(opts, client.WithMaxReceiveBytes(s.maxResponse))
	}
	if s.debug {
		opts = append(opts, debugCalls(os.Stderr))
	}
	tls, err := s.tls()
	if err != nil {
		return nil, err
	}
	if tls != nil {
		opts = append(opts, tls)
	}
	if s.user != "" && s.token == "" {
		opts = append(opts, client.WithCredentials(s.user, s.password))
	}
	if s.token != "" {
		opts = append(opts, client.WithToken(s.fixedToken()))
	}
	if endpoints, err = spelling.Endpoints(endpoints); err != nil {
		return nil, exit.With(exit.Arguments, err)
	}
	c, err := client.New(endpoints, append(opts, s.extra...)...)
	if errors.Is(err, client.ErrNoEndpoints) {
		err = exit.Advise(err, "set --endpoints to the addresses of members")
	}
	if err != nil {
		return nil, exit.With(exit.Arguments, err)
	}
	return c, nil
}

// run calls do with a client and a context that ends after --command-timeout.
func (s *settings) run(cmd *cobra.Command, do func(ctx context.Context, c *client.Client, p *output.Printer) error) error {
	return s.follow(cmd, func(ctx context.Context, c *client.Client, p *output.Printer) error {
		ctx, cancel := context.WithTimeout(ctx, s.commandTimeout)
		defer cancel()
		return do(ctx, c, p)
	})
}

// call is like run, and prints the view that do returns. After an error, the view is ignored.
func (s *settings) call(cmd *cobra.Command, do func(ctx context.Context, c *client.Client) (output.View, error)) error {
	return s.run(cmd, func(ctx context.Context, c *client.Client, p *output.Printer) error {
		v, err := do(ctx, c)
		if err != nil {
			return err
		}
		return p.Show(v)
	})
}

// runE is the function of a command.
type runE = func(cmd *cobra.Command, args []string) error

// running returns the function of a command that only passes do to run.
func (s *settings) running(do func(context.Context, *client.Client, *output.Printer, []string) error) runE {
	return func(cmd *cobra.Command, args []string) error {
		return s.run(cmd, func(ctx context.Context, c *client.Client, p *output.Printer) error { return do(ctx, c, p, args) })
	}
}

// calling returns the function of a command that only passes do to call.
func (s *settings) calling(do func(context.Context, *client.Client, []string) (output.View, error)) runE {
	return func(cmd *cobra.Command, args []string) error {
		return s.call(cmd, func(ctx context.Context, c *client.Client) (output.View, error) { return do(ctx, c, args) })
	}
}

// follow calls do with a client and a context that ends with an interrupt.
func (s *settings) follow(cmd *cobra.Command, do func(ctx context.Context, c *client.Client, p *output.Printer) error) error {
	return s.with(cmd, func(ctx context.Context, c *client.Client, p *output.Printer) error {
		return exit.OrInterrupted(ctx, do(ctx, c, p))
	})
}

// with calls do with a client. The context ends with an interrupt, and do returns the error for
// that itself.
func (s *settings) with(cmd *cobra.Command, do func(ctx context.Context, c *client.Client, p *output.Printer) error) error {
	c, err := s.connect()
	if err != nil {
		return err
	}
	defer c.Close() //nolint:errcheck // always returns nil
	return s.advise(do(cmd.Context(), c, s.Printer(cmd)))
}

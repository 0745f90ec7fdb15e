package ctl

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/cmd/coordd/job"
	"github.com/coordd/coordd/cmd/coordd/offline"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/lazy"
)

func newBackupOpen(s *settings) *cobra.Command {
	c := &cobra.Command{
		Use:   "open <source> [-- <command> [arguments]]",
		Short: "Serve a temporary read-only copy of an archive, a snapshot or a stopped member",
		Long: "Serves a read-only copy with its history, until ^C or until the command ends. The source is an archive, a snapshot,\n" +
			"the directory of a stopped member, or the files that rebuild or rejoin has kept. It is never changed, and the copy\n" +
			"cannot contact any cluster. TMPDIR needs room for the data, which are removed at the end.\n\n" +
			"The copy listens on loopback, and requires a temporary secret. The command gets both in the variables of coordd and\n" +
			"etcdctl, in place of inherited addresses and logins. Its exit code is passed on. Under it, coordd refuses the\n" +
			"--endpoints of another cluster. Your own program can read COORDD_ENDPOINTS or ETCD_ENDPOINTS, and\n" +
			"COORDD_SECRET_FILE. COORDD_COPY_ENDPOINT is the variable that restricts coordd to the copy.\n\n" +
			"The leases of the copy never expire. After a crash or kill -9, delete the copy from TMPDIR.",
		Example: "  coordd backup open s3://backups/prod -- coordd get app/ --prefix\n" +
			"  coordd backup open /backup --at 14:05 -- coordd history app/ --prefix\n" +
			"  coordd backup open /var/lib/coordd -- coordd ls\n" +
			"  coordd backup open backup.db",
		Args: func(cmd *cobra.Command, args []string) error {
			dash := cmd.ArgsLenAtDash()
			if dash < 0 && len(args) == 1 || dash == 1 && len(args) > 1 {
				return nil
			}
			return cli.Errorf(cli.ExitArguments, "%s takes an archive, a snapshot or a data directory, "+
				"and optionally -- and a command. Try `%[1]s --help`", cmd.CommandPath())
		},
	}
	var from offline.SourceFlags
	from.Register(c)
	c.RunE = func(cmd *cobra.Command, args []string) error {
		command := args[1:]
		if err := cmp.Or(s.TextOrJSON(), checkCommand(command)); err != nil {
			return err
		}
		defer catchFatalSignals(cmd)()
		return from.Copy(cmd, args[0], func(path string) error {
			started := cli.BeginUsualWait(cmd.Context(), "starting the copy")
			served, err := serveFrozen(cmd.Context(), path)
			started()
			if err != nil {
				return cli.OrInterrupted(cmd.Context(), fmt.Errorf("cannot start the copy: %w", err))
			}
			defer served.Node.Close() // Its files are removed next.
			if len(command) > 0 {
				return runOnCopy(cmd, served, command)
			}
			return s.offerCopy(cmd, served)
		})
	}
	return c
}

// catchFatalSignals lets the command below backup open end in an orderly way. Until stop is called, SIGQUIT interrupts
// that command, and a write to a closed pipe returns an error.
func catchFatalSignals(cmd *cobra.Command) (stop func()) {
	ctx, cancel := signal.NotifyContext(cmd.Context(), syscall.SIGQUIT)
	releaseQuit := cli.ClaimSignals(syscall.SIGQUIT)
	releasePipe := cli.ClaimSignals(syscall.SIGPIPE)
	cmd.SetContext(ctx)
	return func() {
		cancel()
		releasePipe()
		releaseQuit()
	}
}

// offerCopy prints how to connect to a copy, and waits for an interrupt.
func (s *settings) offerCopy(cmd *cobra.Command, served *frozenCopy) error {
	err := s.Printer(cmd).Show(cli.View{
		JSON: served,
		Simple: func(w *cli.Lines) {
			w.Line("Serving a read-only copy at revision %d. Try in another terminal:", served.Revision)
			w.Line("  coordd ls %s", keytext.Command("--endpoints", served.Endpoint, "--secret-file", served.SecretFile))
			w.Line("Interrupt with ^C to stop, and to remove the copy.")
		},
	})
	if err != nil {
		return err
	}
	select {
	case <-cmd.Context().Done():
		return nil
	case <-served.Node.Done():
		return fmt.Errorf("the copy has stopped: %w", served.Node.Err())
	}
}

// runOnCopy runs a command that is connected to a copy, and returns its exit code as an error.
func runOnCopy(cmd *cobra.Command, served *frozenCopy, command []string) error {
	ctx := cmd.Context()
	defer cli.PostponeInterrupt(ctx)()
	cli.Note(cmd, "Opened a read-only copy at revision %d.", served.Revision)
	child := childProcess(cmd, command, copyEnvironment(os.Environ(), served.frozenAccess))
	r, err := job.Run(ctx, context.WithoutCancel(ctx), child, job.Limits{
		ValidUntil: func() time.Time { return time.Now().Add(never) },
		Linger:     stopTime,
		Stop:       stopTime,
		Kill:       killTime,
		Recatch:    cli.AdoptFatal,
	})
	if err != nil {
		return cannotRun(command, err)
	}
	r.Asked = r.Asked || ctx.Err() != nil
	if err := served.Node.Err(); err != nil && !r.Asked {
		cli.Note(cmd, "Warning: the copy has stopped early: %v", err)
	}
	if r.Unsupervised {
		return fmt.Errorf("command %q was killed because its parent process has died", command[0])
	}
	if r.Cut && !r.Asked {
		err := fmt.Errorf("processes that %q left behind were ended: wait for them in the command", command[0])
		if r.Code == 0 {
			return err
		}
		cli.Note(cmd, "Warning: %v", err)
	}
	if !r.Asked && !served.Used() {
		cli.Note(cmd, "Warning: %q has sent no request to the copy, so its result says nothing about the backup. "+
			"It must take the address and the login from its variables.", command[0])
	}
	return exitStatus(command[0], r, stopTime)
}

// copyVariable tells the commands below backup open the endpoint of the copy.
const copyVariable = "COORDD_COPY_ENDPOINT"

// stayOnCopy returns an error if this command runs below backup open, but has the address or the secret of another
// cluster. A pasted command would otherwise read or change production, and look like a successful drill.
func (s *settings) stayOnCopy() error {
	endpoint, _ := s.lookup(copyVariable)
	secretFile, _ := s.lookup("COORDD_SECRET_FILE")
	elsewhere := s.srv != "" || !slices.Equal(s.endpoints, []string{endpoint})
	otherLogin := s.credentials != "" || s.secretFile != "" && s.secretFile != secretFile
	if endpoint == "" || !elsewhere && !otherLogin {
		return nil
	}
	return cli.Errorf(cli.ExitArguments, "this command runs under `coordd backup open`, whose copy has its own address and "+
		"secret: omit --endpoints, --discovery-srv, --secret-file and --credentials. "+
		"To use a real cluster, run the command outside, for example after a pipe")
}

// tuningFlag matches the flags of a connection that select neither a cluster nor a login.
var tuningFlag = lazy.Regexp(`-(timeout|time|bytes)$|^debug$`)

// copyEnvironment returns environ with the address and the login of a copy in place of all others.
func copyEnvironment(environ []string, to frozenAccess) []string {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(connection).registerConnection(flags)
	environ = slices.DeleteFunc(environ, func(variable string) bool {
		name, _, _ := strings.Cut(strings.ToLower(variable), "=")
		program, flag, _ := strings.Cut(strings.ReplaceAll(name, "_", "-"), "-")
		return slices.Contains([]string{"coordd", "etcdctl", "etcd"}, program) && flags.Lookup(flag) != nil && !tuningFlag().MatchString(flag)
	})
	return append(environ,
		copyVariable+"="+to.Endpoint,
		"ETCD_ENDPOINTS="+to.Endpoint,
		"COORDD_ENDPOINTS="+to.Endpoint,
		"COORDD_SECRET_FILE="+to.SecretFile,
		"ETCDCTL_ENDPOINTS="+to.Endpoint,
		"ETCDCTL_CACERT="+to.CAFile,
		"ETCDCTL_CERT="+to.CertFile,
		"ETCDCTL_KEY="+to.KeyFile,
	)
}

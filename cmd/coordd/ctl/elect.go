package ctl

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

func newElect(s *settings) *cobra.Command {
	var listen bool
	var ttl int
	var holder cli.NameFlag
	c := &cobra.Command{
		Use:   "elect <name> [proposal]",
		Short: "Campaign in an election, or observe its leaders",
		Long: `Campaigns in an election with a value, such as an address. When it wins, it prints the key and the value, and leads until
it is interrupted. The exit code is 0 after an interrupt, 1 if the leadership is lost, and 5 after an interrupt before the
election is won.

With --listen, it prints the key and the value of each leader, and each new value of a leader, until it is interrupted.
If there is no leader, it prints a message on the standard error.`,
		Example: "  coordd elect scheduler 10.0.0.1:8080\n  coordd elect --listen scheduler",
		Args:    cli.Arguments(1, 2, "a name and, without --listen, a proposal"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if listen == (len(args) == 2) {
				return cli.Errorf(cli.ExitArguments, "elect takes a proposal or --listen. Try `%s --help`", cmd.CommandPath())
			}
			if listen {
				if err := cli.RefuseFlags(cmd.Flags(), "with --listen", "ttl", "holder"); err != nil {
					return err
				}
				return s.stream(cmd, func(ctx context.Context, c *client.Client, p *cli.Printer) error {
					return observe(ctx, c, p, args[0])
				})
			}
			return s.with(cmd, func(ctx context.Context, c *client.Client, p *cli.Printer) error {
				return s.campaign(ctx, c, p, args[0], args[1], ttl, holder)
			})
		},
	}
	c.Flags().BoolVarP(&listen, "listen", "l", false, "observe the election without campaigning")
	c.Flags().IntVar(&ttl, "ttl", lockTTL, "time in seconds until others can lead if this process dies")
	c.Flags().Var(&holder, "holder", holderUsage)
	return c
}

// campaign campaigns, and leads until the leadership is lost or ctx ends, which is an interrupt by
// the user.
func (s *settings) campaign(ctx context.Context, c *client.Client, p *cli.Printer, name, value string, ttl int, holder cli.NameFlag) (err error) {
	warn, end := waitWarnings(p)
	defer end()
	session, err := s.session(ctx, c, ttl, holder, concurrency.WithReport(warn))
	if err != nil {
		return cli.OrInterrupted(ctx, err)
	}
	defer func() { closeSession(session, p, err) }()
	e := concurrency.NewElection(session, name)
	elected := cli.BeginUsualWait(ctx, fmt.Sprintf("waiting to become the leader of %q", name))
	err = e.Campaign(ctx, value)
	elected()
	if err != nil {
		return cli.OrInterrupted(ctx, lost(err))
	}
	held, done := e.WhileLeader(context.WithoutCancel(ctx))
	defer done()
	r, err := c.Get(held, e.Key())
	if err != nil {
		return lost(cmp.Or(context.Cause(held), err))
	}
	if err := p.Show(cli.RangeView(r, false)); err != nil {
		return err
	}
	return hold(ctx, held)
}

// observe prints the changes in an election.
func observe(ctx context.Context, c *client.Client, p *cli.Printer, name string) error {
	for l, err := range concurrency.Observe(ctx, c, name).All() {
		if err != nil {
			return err
		}
		if l.Change == concurrency.Vacant && p.Format == "simple" {
			if _, err := io.WriteString(p.ErrOut, "nobody leads\n"); err != nil {
				return cli.Errorf(cli.ExitIO, "cannot write to the standard error: %w", err)
			}
			continue
		}
		if err := p.Show(leadershipView(l)); err != nil {
			return err
		}
	}
	return nil
}

// leadershipView returns the view of a change in an election.
func leadershipView(l concurrency.Leadership) cli.View {
	return cli.View{
		Simple: func(w *cli.Lines) {
			w.Line("%s", w.Text([]byte(l.Leader.Key)))
			w.Verbatim(w.Text([]byte(l.Leader.Value)))
		},
		Fields: func(w *cli.Lines) {
			w.Field("Change", fmt.Sprintf("%q", l.Change))
			w.Field("Key", w.Quoted([]byte(l.Leader.Key)))
			w.Field("Value", w.Quoted([]byte(l.Leader.Value)))
			w.Field("FencingToken", l.Leader.Token)
			w.Field("Lease", int64(l.Leader.Lease))
			w.Field("Revision", l.Revision)
		},
		JSON: map[string]any{
			"change":        l.Change.String(),
			"revision":      l.Revision,
			"key":           []byte(l.Leader.Key),
			"value":         []byte(l.Leader.Value),
			"fencing_token": l.Leader.Token,
			"lease":         int64(l.Leader.Lease),
		},
	}
}

package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/admin/locklist"
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

// searchTime is the time for which the commands locks and doctor search for jobs and groups.
const searchTime = 10 * time.Second

func newLocks(s *settings) *cobra.Command {
	var limit, entries int64
	var forget bool
	c := &cobra.Command{
		Use:   "locks [flags] [prefix]",
		Short: "List locks, semaphores and elections with their holders, periodic jobs, groups and job queues",
		Long: `Lists the locks, semaphores and elections whose keys begin with the prefix, or all of them. The user must be allowed to
read all keys with the prefix. Each holder and waiter has its lease, its fencing token, the remaining and the granted TTL,
and its name, if it has one. A holder has the time at which it got the lock, and a candidate of an election the first 256
bytes of its value. The role "delay" keeps a lost lock from others for the lock delay, which can end before its TTL.

The last run of each job of "lock --once-per" follows. It is running, succeeded, failed, stopped, or abandoned if it has
lost the lock. Then come the groups, with the lease, the shards and the first 1024 bytes of the record of each instance.
Both have the problems that doctor reports, by the clock of this machine. Last come the job queues, each with its length,
its oldest job, its busy and idle workers, and the failed jobs that pause or are set aside. The search for jobs, groups and
queues reads the names of all keys with the prefix. It ends after 10 s, except with --limit 0.

With --retry or --drop, the argument is the name of a job queue. The flag takes the id of a job that is set aside, or "all".
The command prints the number of jobs that it has retried or dropped.

With --forget, the argument is the name of a job that is no longer used. The record of its last run is deleted, unless
the job is running or not due yet.

The exit code is 1 if a listed lock could not be read. --command-timeout limits each response, not the whole command.`,
		Example: "  coordd locks\n  coordd locks jobs/ -w table\n  coordd locks --limit 0 --queue-limit 0 -w json\n  coordd locks --forget jobs/old-report\n" +
			"  coordd locks --retry all mails",
		Args: cli.Arguments(0, 1, "at most a prefix"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 0 || entries < 0 {
				return cli.Errorf(cli.ExitArguments, "--limit and --queue-limit must not be negative: set them to 0 for no limit")
			}
			switch {
			case cmd.Flags().Changed("retry"):
				return s.runAside(cmd, args, "retry", "drop", (*recipe.JobQueue).Retry)
			case cmd.Flags().Changed("drop"):
				return s.runAside(cmd, args, "drop", "retry", (*recipe.JobQueue).Drop)
			}
			if err := cli.RefuseFlags(cmd.Flags(), "with --forget", "limit", "queue-limit"); err != nil && forget {
				return err
			}
			prefix := ""
			if len(args) > 0 {
				prefix = args[0]
			} else if forget {
				return cli.Errorf(cli.ExitArguments, "--forget needs the name of a job")
			}
			return s.follow(cmd, func(ctx context.Context, c *client.Client, p *cli.Printer) error {
				search := locklist.ServiceSearch{
					Client:       c,
					Now:          time.Now(),
					Timeout:      s.commandTimeout,
					Limit:        int(limit),
					FindQueues:   true,
					QueueEntries: entries,
				}
				if forget {
					return search.Forget(ctx, prefix)
				}
				l, err := s.findLocks(ctx, cmd, c, prefix, limit, entries)
				if err != nil {
					return err
				}
				if limit > 0 {
					search.Until = time.Now().Add(searchTime)
				}
				searched := cli.BeginUsualWait(ctx, "searching for periodic jobs, groups and queues")
				err = search.Prefix(ctx, prefix)
				searched()
				if err = cmp.Or(err, search.Unread); err != nil {
					err = fmt.Errorf("cannot list the periodic jobs, groups and queues: %w", err)
				}
				l.Jobs = search.Jobs
				l.Groups = search.Groups
				l.Queues = search.Queues
				l.Cut = search.Cut
				return cmp.Or(l.Show(p), err)
			})
		},
	}
	c.Flags().Int64Var(&limit, "limit", 100, "maximum number of locks, of jobs, of groups and of queues to list; 0 for no limit")
	c.Flags().Int64Var(&entries, "queue-limit", 10, "maximum number of holders, and of waiters, to list for each lock, and of entries of each role for each job queue; 0 for no limit")
	c.Flags().BoolVar(&forget, "forget", false, "delete the record of the job with this name, and list nothing")
	c.Flags().String("retry", "", "id of a job that is set aside, or \"all\", to return to the queue with this name")
	c.Flags().String("drop", "", "id of a job that is set aside, or \"all\", to delete from the queue with this name")
	return c
}

// findLocks returns at most limit locks below a prefix, each with at most entries holders and waiters.
func (s *settings) findLocks(
	ctx context.Context, cmd *cobra.Command, c *client.Client, prefix string, limit, entries int64,
) (*lockListing, error) {
	list := func(ctx context.Context, r *coorddpb.ListLocksRequest) (*coorddpb.ListLocksResponse, error) {
		ctx, cancel := s.callContext(ctx)
		defer cancel()
		return c.QueryLocks(ctx, r)
	}
	names, more, err := locklist.Find(ctx, list, []byte(prefix), nil, limit)
	switch {
	case errors.Is(err, locklist.ErrUnsupported):
		return nil, cli.Advise(err, "show the keys of one lock with `get --prefix NAME/`")
	case errors.Is(err, errs.ErrPermissionDenied):
		return nil, cli.Advise(err, fmt.Sprintf("the user may not read all keys that begin with %q: pass a prefix that its roles permit, as in `locks jobs/`", prefix))
	case err != nil:
		return nil, err
	}
	progress := cli.NewCount(cmd, "locks read")
	defer progress.End()
	locks, err := locklist.Read(ctx, list, names, locklist.Options{
		Entries:  entries,
		Since:    true,
		Progress: progress.Update,
	})
	released := func(l locklist.Lock) bool { return l.Holding == 0 && l.Err == nil }
	return &lockListing{Prefix: prefix, Locks: slices.DeleteFunc(locks, released), More: more}, err
}

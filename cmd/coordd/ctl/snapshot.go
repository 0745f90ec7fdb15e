package ctl

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/cmd/coordd/offline"
	"github.com/coordd/coordd/datadir/fstab"
	"github.com/coordd/coordd/snapshot"
)

func newSnapshot(s *settings) *cobra.Command {
	files := s.forFiles()
	return cli.GroupCommand("snapshot", "Back up the data, and restore it",
		newSnapshotSave(s), s.offline(offline.NewSnapshotStatus(files)), s.offline(offline.NewSnapshotVerify(files)),
		s.offline(offline.NewSnapshotRestore(files)), s.offline(offline.NewSnapshotConvert(files)))
}

// convertStep is the way to a snapshot for etcd if no member can confirm that it is current.
const convertStep = "stop the members, and run coordd snapshot convert with the directories of a majority (--from)"

func newSnapshotSave(s *settings) *cobra.Command {
	var force, stale bool
	var etcd offline.ForEtcd
	c := &cobra.Command{
		Use:   "save <file>",
		Short: "Save the data of one member to a file",
		Long: "Saves the data of one member to a file. The file only appears when the data is complete and not damaged.\n" +
			"The file - is the standard output. Pipes and devices are written to. --command-timeout does not limit the transfer.\n" +
			"The member must confirm that it has all acknowledged writes, except under the name etcdctl.\n" +
			"Of several endpoints, the command takes the first that does.\n" +
			"Without a quorum, or at a learner, name one member with --endpoints, and add --allow-stale.\n\n" +
			"In a pipeline, use set -o pipefail, so that you notice a failure. Commands read snapshots from gzip, zstd, bzip2,\n" +
			"zip and tar files, which they unpack into TMPDIR.",
		Example: "  coordd snapshot save backup.db --endpoints m1:2379\n  coordd snapshot save - | zstd > backup.db.zst",
		Args:    cli.Arguments(1, 1, "a file name"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if stale && etcd.Version != "" {
				return cli.Errorf(cli.ExitArguments, "--allow-stale excludes --for-etcd, because etcd would use the "+
					"missing revisions again: %s", convertStep)
			}
			unchecked := stale || cli.IsEtcdctl(cmd)
			step := "without a quorum or at a learner, name a single member with --endpoints, and add --allow-stale"
			if etcd.Version != "" {
				step = "without a quorum, " + convertStep
			}
			if len(s.endpoints) > 1 && !unchecked {
				endpoint, err := s.currentEndpoint(cmd, step)
				if err != nil {
					return err
				}
				s.endpoints = []string{endpoint}
				cli.Note(cmd, "Saving the data of the member at %s.", endpoint)
			}
			if len(s.endpoints) != 1 {
				return cli.Errorf(cli.ExitArguments, "snapshot must be requested to one selected node, not multiple %v; give one with --endpoints", s.endpoints)
			}
			if err := cmp.Or(offline.RefuseTerminal(cmd, args[0]), offline.RefuseOverwrite(args[0], s.cert, s.key, s.ca, s.secretFile)); err != nil {
				return err
			}
			warnOfMissingVolume(cmd, args[0])
			return s.follow(cmd, func(ctx context.Context, c *client.Client, p *cli.Printer) error {
				if !unchecked || etcd.Version != "" {
					if err := s.confirmCurrent(ctx, c); err != nil {
						return s.unconfirmed(err, step)
					}
					ctx = metadata.AppendToOutgoingContext(ctx, headers.RequireCurrent, "true")
				}
				var version string
				err := etcd.Write(ctx, cmd, args[0], func(path string) (err error) {
					version, err = s.save(ctx, c, c.Endpoints()[0], path, force, cmd)
					return err
				})
				if err != nil || offline.IsStream(args[0]) {
					return err // other commands may read what was written, so there must be nothing else
				}
				if etcd.Version != "" {
					return p.Line("Snapshot for etcd %s saved at %s", etcd.Version, args[0])
				} else if version != "" {
					return p.Line("Snapshot saved at %s\nServer version %s", args[0], version)
				}
				return p.Line("Snapshot saved at %s", args[0])
			})
		},
	}
	etcd.Register(c.Flags())
	c.Flags().BoolVar(&force, "force", false, "save damaged data, too, if they are the only copy")
	c.Flags().BoolVar(&stale, "allow-stale", false, "accept data that may lack acknowledged writes")
	return c
}

// warnOfMissingVolume warns if a file would be written below an empty mount point. A backup on the wrong disk is better
// than none, so that is no error.
func warnOfMissingVolume(cmd *cobra.Command, path string) {
	if offline.IsStream(path) {
		return
	}
	if err := fstab.Check(path); err != nil {
		cli.Warn(cmd, fmt.Sprintf("the snapshot goes to another disk, and a later mount will hide it: %v.", err))
	}
}

// confirmCurrent waits until the member of c has all writes that its cluster has acknowledged. It is the only proof
// with etcd, which ignores [headers.RequireCurrent].
func (s *settings) confirmCurrent(ctx context.Context, c *client.Client) error {
	ctx, cancel := s.callContext(ctx)
	defer cancel()
	// The list is linearizable, and needs no permission for keys, which the role for backups lacks.
	_, err := c.MemberList(ctx)
	return err
}

// unconfirmed returns the error of the command for one of confirmCurrent. step is the way without a confirmation.
func (s *settings) unconfirmed(err error, step string) error {
	switch status.Code(err) {
	case codes.PermissionDenied, codes.InvalidArgument, codes.Unauthenticated: // the login has failed
		return err
	}
	return fmt.Errorf("no member confirms that it has all acknowledged writes (%s): %w", step, s.advise(err))
}

// currentEndpoint returns the endpoint whose member first confirms that it has all acknowledged writes. So a member
// that is down or cut off does not delay a backup. For step, see unconfirmed.
func (s *settings) currentEndpoint(cmd *cobra.Command, step string) (string, error) {
	searching, found := context.WithCancel(cmd.Context())
	defer found()
	failures, err := each(s, cmd, false, func(_ context.Context, c *client.Client, _ string) (err error) {
		if err = s.confirmCurrent(searching, c); err == nil {
			found()
		}
		return err
	})
	if err != nil {
		return "", err
	} else if i := slices.Index(failures, nil); i >= 0 {
		return s.endpoints[i], nil
	}
	return "", cli.OrInterrupted(cmd.Context(), s.unconfirmed(failures[0], step))
}

// save receives a snapshot into the file at path, or into the standard output if path is "-". It
// returns the version of the server.
func (s *settings) save(ctx context.Context, c *client.Client, endpoint, path string, force bool, cmd *cobra.Command) (version string, err error) {
	warned := false
	accept := func(damage error) error {
		if !force {
			return cli.Errorf(cli.ExitFailed, "%v; save the data of another member, or add --force if there is no better copy", damage)
		}
		if !warned {
			offline.WarnOfDamage(cmd, damage)
		}
		warned = true
		return nil
	}
	// A member finds damage while it sends, and a stream cannot be written again. So --force tries without it first.
	first := path
	if force && offline.IsStream(path) {
		first = os.DevNull
	}
	version, err = s.receiveSnapshot(ctx, c, endpoint, first, accept, cmd)
	if status.Code(err) == codes.DataLoss {
		ctx, err = metadata.AppendToOutgoingContext(ctx, headers.AcceptDamage, "true"), accept(err)
	} else if first == path {
		return version, err
	}
	if err != nil {
		return "", err
	}
	return s.receiveSnapshot(ctx, c, endpoint, path, accept, cmd)
}

// receiveSnapshot is one attempt of save. It calls accept with the damage that it finds in the received file.
func (s *settings) receiveSnapshot(
	ctx context.Context, c *client.Client, endpoint, path string, accept func(damage error) error, cmd *cobra.Command,
) (version string, err error) {
	snap, err := s.openSnapshot(ctx, c, endpoint)
	if err != nil {
		return "", err
	}
	defer snap.Close() // always returns nil
	p := cli.NewProgress(cmd)
	defer p.End()
	receive := func(w io.Writer) error {
		_, err := io.CopyBuffer(w, &received{ctx: ctx, snap: snap, p: p}, make([]byte, 1<<20))
		if status.Code(err) == codes.Unavailable {
			return cli.Advise(err, "the transfer broke off, and cannot be resumed: check that the member runs, and repeat the command")
		}
		return err
	}
	if offline.IsStream(path) {
		return snap.Version(), cli.FileError(offline.WriteSnapshot(cmd, path, receive))
	}
	check := func(temp string) error { // etcd sends its data unchecked
		p.End()
		checking := cli.NewProgress(cmd)
		err := snapshot.Check(ctx, temp, checking.Update)
		checking.End()
		if err != nil && ctx.Err() == nil {
			return accept(err)
		}
		return err
	}
	return snap.Version(), cli.FileError(snapshot.WriteChecked(path, receive, check))
}

// received shows the progress of a snapshot while it is read.
type received struct {
	ctx  context.Context
	snap *client.Snapshot
	p    *cli.Progress
	done int64
}

func (r *received) Read(b []byte) (int, error) {
	defer cli.BeginWait(r.ctx, "waiting for the member to send more of the snapshot")()
	n, err := r.snap.Read(b)
	r.done += int64(n)
	r.p.Update(r.done, r.done+r.snap.Remaining())
	return n, err
}

package offline

// This file reads the source of backup open, and the directories that revert accepts.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/archive/replay"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/spelling"
	"github.com/coordd/coordd/recovery/rebuild"
)

// SourceFlags select a state in an archive, a snapshot or the directory of a stopped member.
type SourceFlags struct {
	archive  ArchiveFlags
	at       cli.TimeFlag
	revision int64
	walDir   string
}

// Register adds the flags to c, whose Args must be set.
func (o *SourceFlags) Register(c *cobra.Command) {
	f := c.Flags()
	o.archive.Fallback = true
	o.archive.Register(f)
	o.at.Register(f, "at", "open the state of the archive at this time")
	cli.RefuseSplitTimes(c, &o.at)
	f.Int64Var(&o.revision, "rev", 0, "open this revision of the archive")
	f.StringVar(&o.walDir, "wal-dir", "", "the --wal-dir of the stopped member, if it has one")
	f.BoolVar(&o.archive.force, "force", false, "accept damaged data; keys and values may be wrong or missing")
}

// Copy writes the selected state to a data file in a private temporary directory, and calls use with the file's
// absolute path. It removes the directory when use returns, or as soon as the command is interrupted.
func (o *SourceFlags) Copy(cmd *cobra.Command, source string, use func(path string) error) error {
	return inScratch("", func(path string) error {
		path, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		// A supervisor sends SIGKILL soon after its first signal, so the removal cannot wait for a slow use.
		stop := context.AfterFunc(cmd.Context(), func() { _ = os.RemoveAll(filepath.Dir(path)) })
		defer stop()
		if err := o.write(cmd, source, path); err != nil {
			return cli.OrInterrupted(cmd.Context(), err)
		}
		return use(path)
	})
}

// IsMemberDirectory reports whether a path is the data directory of a member, or has the kept files of one.
func IsMemberDirectory(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return false
	}
	_, err := os.Stat(datadir.Dir{Root: path}.Source().Member())
	return !os.IsNotExist(err)
}

// ReadState calls snapshot with the path of the snapshot in a source. If the source is a member's directory, or a file
// that has one, it calls directory with a checked copy of that member's state instead. It accepts no damage.
func ReadState(cmd *cobra.Command, source, walDir string, snapshot, directory func(path string) error) error {
	o := SourceFlags{walDir: walDir}
	if IsMemberDirectory(source) {
		return o.Copy(cmd, source, directory)
	}
	return withUnpacked(cmd, unpackSource, source, func(plain string) error {
		if plain = withoutMissingWAL(cmd, source, plain); IsMemberDirectory(plain) {
			return o.Copy(cmd, plain, directory)
		}
		return snapshot(plain)
	})
}

// withoutMissingWAL returns plain, which was unpacked from a file. If that is a member's directory without a WAL, it
// warns, and returns its data file.
func withoutMissingWAL(cmd *cobra.Command, file, plain string) string {
	d := datadir.Dir{Root: plain}
	if !IsMemberDirectory(plain) {
		return plain
	}
	if found, err := d.HasWAL(); found || err != nil {
		return plain
	}
	cli.Warn(cmd, file+" has a member's data file, but no WAL of coordd, so it may lack the latest writes")
	return d.Data()
}

// write finds out the kind of a source, and writes its state to path.
func (o *SourceFlags) write(cmd *cobra.Command, source, path string) error {
	if !archive.IsPath(source) {
		return o.replay(cmd, source, path)
	}
	source = cli.ReadPath(cmd, source)
	info, err := os.Stat(source)
	if err != nil {
		return cli.FileError(fmt.Errorf("cannot read the source: %w", err))
	}
	if info.IsDir() && !IsMemberDirectory(source) {
		return o.replay(cmd, source, path)
	}
	for _, flag := range []string{"at", "rev", "position"} {
		if cmd.Flags().Changed(flag) {
			return cli.Errorf(cli.ExitArguments, "--%s needs an archive, and %s is none: omit the flag, "+
				"and read earlier states of the copy with `get --rev` or `history`", flag, source)
		}
	}
	if err := cli.RefuseFlags(cmd.Flags(), "without an archive", "identity-file"); err != nil {
		return err
	}
	if info.IsDir() {
		return o.extract(cmd, source, path)
	}
	if err := o.refuseWAL(); err != nil {
		return err
	}
	if dir, found := strings.CutSuffix(source, filepath.FromSlash("/"+layout.Snap+"/"+layout.Data)); found {
		if filepath.Base(dir) == layout.Member {
			dir = filepath.Dir(dir)
		}
		cli.Warn(cmd, "a member's data file lacks the writes that are only in its WAL. To include them, open "+dir)
	}
	return withUnpacked(cmd, unpackSource, source, func(plain string) error {
		return o.extract(cmd, withoutMissingWAL(cmd, source, plain), path)
	})
}

// refuseWAL returns an error if --wal-dir is set.
func (o *SourceFlags) refuseWAL() error {
	if o.walDir == "" {
		return nil
	}
	return cli.Errorf(cli.ExitArguments, "--wal-dir needs the data directory of a member as the source: "+
		"correct the source, or omit the flag")
}

// replay writes the selected state of an archive to path.
func (o *SourceFlags) replay(cmd *cobra.Command, url, path string) error {
	if err := o.refuseWAL(); err != nil {
		return err
	}
	a, plan, err := o.archive.Choose(cmd, url, o.at, o.revision)
	if errors.Is(err, archive.ErrEmpty) && archive.IsPath(url) {
		if members, _ := fs.Glob(os.DirFS(url), "*/"+layout.Member); len(members) > 0 {
			return fmt.Errorf("%s is no archive: name the directory of one member, such as %s",
				url, filepath.Join(url, filepath.Dir(members[0])))
		}
	}
	if err != nil {
		return err
	}
	options, end := o.archive.replaying(cmd)
	state, err := replay.Build(cmd.Context(), a, plan, path, options)
	end()
	if err == nil && !state.Time.IsZero() {
		cli.Note(cmd, "Replayed the archive up to %s.", state.Time.Local().Format(spelling.TimeLayout))
	} else if err == nil {
		cli.Note(cmd, "The state is that of the archive's snapshot of %s.",
			time.UnixMilli(plan.Snapshot.UnixMs).Format(spelling.TimeLayout))
	}
	return archiveError(cmd, err)
}

// extract writes the state of a directory or an uncompressed file to path.
func (o *SourceFlags) extract(cmd *cobra.Command, source, path string) error {
	progress, pause := showStages(cmd)
	defer pause()
	return rebuild.Extract(cmd.Context(), rebuild.Extraction{
		From:     datadir.Dir{Root: source, WAL: o.walDir},
		Force:    o.archive.force,
		Progress: progress,
		Warn: func(text string) {
			pause()
			cli.Warn(cmd, text)
		},
	}, path)
}

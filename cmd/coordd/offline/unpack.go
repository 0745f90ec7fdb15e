package offline

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/pkg/vfs"
)

// Unpacked calls read with the path of the snapshot in a file, which may be compressed or an archive. Errors name the
// file.
func Unpacked(cmd *cobra.Command, file string, read func(plain string) error) error {
	return withUnpacked(cmd, unpackSnapshot, file, read)
}

// unpacking is unpackSnapshot or unpackSource.
type unpacking func(context.Context, string, unpackOptions) (plain string, remove func(), err error)

func withUnpacked(cmd *cobra.Command, take unpacking, file string, read func(plain string) error) error {
	plain, remove, err := unpackFile(cmd, take, file)
	if err != nil {
		return err
	}
	defer remove()
	if err = read(plain); err != nil && plain != file {
		return &renamed{err, plain, file}
	}
	return err
}

// unpackFile returns the path of the contents of a file, and a function that removes any temporary files.
func unpackFile(cmd *cobra.Command, take unpacking, file string) (plain string, remove func(), err error) {
	p := cli.NewProgress(cmd)
	plain, remove, err = take(cmd.Context(), file, unpackOptions{Free: vfs.OS().Free, Progress: p.Update})
	p.End()
	if errors.As(err, new(*unpackSpaceError)) {
		return "", nil, cli.Advise(cli.FileError(err), "set TMPDIR to a directory that has room for it")
	}
	if err != nil {
		return "", nil, cli.OrInterrupted(cmd.Context(), cli.FileError(err))
	}
	return plain, remove, nil
}

// onSnapshot returns the RunE of a command whose first argument is a snapshot. run also gets its [Unpacked] path.
func onSnapshot(run func(cmd *cobra.Command, file, plain string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return Unpacked(cmd, args[0], func(plain string) error { return run(cmd, args[0], plain) })
	}
}

// renamed is an error whose text has another path.
type renamed struct {
	error
	from, to string
}

func (e *renamed) Error() string { return strings.ReplaceAll(e.error.Error(), e.from, e.to) }

func (e *renamed) Unwrap() error { return e.error }

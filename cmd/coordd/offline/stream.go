package offline

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/snapshot"
)

// IsStream reports whether path names the standard output, a pipe or a device.
func IsStream(path string) bool {
	info, err := os.Stat(path)
	return path == "-" || err == nil && !info.Mode().IsRegular()
}

// WriteSnapshot is like snapshot.Write, but also takes "-" for the standard output. An interrupt of the command ends
// the wait for the reader of a stream.
func WriteSnapshot(cmd *cobra.Command, path string, fill func(io.Writer) error) error {
	switch {
	case path == "-":
		return fill(cmd.OutOrStdout())
	case !IsStream(path):
		return snapshot.Write(path, fill)
	}
	opened := cli.BeginUsualWait(cmd.Context(), "waiting for the other end of "+path)
	f, err := cli.Await(cmd.Context(), func() (*os.File, error) { return os.OpenFile(path, os.O_WRONLY, 0) })
	opened()
	if err != nil {
		return fmt.Errorf("cannot open the file: %w", err)
	}
	return errors.Join(fill(cli.InterruptibleWriter(cmd.Context(), f)), f.Close())
}

package ctl

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/coordd/coordd/pkg/usertext"
)

// askPassword splits the password from --user, unless --password is set. If there is none, it reads it from the
// standard input. The names of the two flags begin with prefix.
func (s *settings) askPassword(cmd *cobra.Command, prefix string) (err error) {
	if s.user == "" || s.password != "" || s.token != "" {
		return nil
	}
	var found bool
	if s.user, s.password, found = strings.Cut(s.user, ":"); found {
		return nil
	}
	if f := terminal(cmd); f != nil {
		question := "Password: "
		if prefix != "--" {
			question = "Destination Password: "
		}
		s.password, err = readHidden(cmd, f, question)
		return err
	}
	if s.password, err = readLine(cmd); err == nil && s.password == "" {
		return fail(exitArguments, "no password for user %[1]q: set %[2]spassword, or %[2]suser %[1]s:PASSWORD", s.user, prefix)
	}
	return err
}

// terminal returns the standard input if it is a terminal, or else nil.
func terminal(cmd *cobra.Command) *os.File {
	f, ok := cmd.InOrStdin().(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return nil
	}
	return f
}

// askNewPassword reads a new password twice from the terminal, without showing it. If the standard
// input is no terminal, or interactive is false, it reads one line.
func askNewPassword(cmd *cobra.Command, user string, interactive bool) (string, error) {
	f := terminal(cmd)
	if !interactive || f == nil {
		password, err := readLine(cmd)
		if cmd.Root().Name() == "etcdctl" { // scripts for coordd rely on the whole line
			password = strings.TrimSpace(password)
		}
		return password, cmp.Or(err, checkPassword(password, user))
	}
	first, err := readHidden(cmd, f, "Password of "+user+": ")
	if err != nil {
		return "", err
	}
	again, err := readHidden(cmd, f, "Type password of "+user+" again for confirmation: ")
	if err != nil {
		return "", err
	}
	if first != again {
		return "", fail(exitArguments, "the two passwords differ")
	}
	return first, checkPassword(first, user)
}

// readLine returns the first line of the standard input. It leaves the rest to the command.
func readLine(cmd *cobra.Command) (string, error) {
	line, err := bufio.NewReader(usertext.NewReader(bytewise{newInput(cmd)})).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", interrupted(cmd.Context(), fail(exitIO, "cannot read the password from the standard input: %w", err))
	}
	return strings.TrimRight(line, "\r\n"), nil
}

// bytewise keeps a buffered reader from reading ahead.
type bytewise struct{ in io.Reader }

// Read reads at most one byte.
func (b bytewise) Read(p []byte) (int, error) { return b.in.Read(p[:min(len(p), 1)]) }

// fromWindows reports whether a text has the line end or the byte order mark of a file from Windows.
func fromWindows(text string) bool { return strings.ContainsAny(text, "\r\ufeff") }

func checkPassword(password, user string) error {
	if password == "" {
		return fail(exitArguments, "no password for user %q: type one, or send it to the standard input", user)
	}
	return nil
}

// awaitChange waits until the terminal f has another state than before. ReadPassword begins with that. If it came
// after the terminal was reset, the shell would not show what is typed.
func awaitChange(f *os.File, before *term.State) {
	for begin := time.Now(); time.Since(begin) < time.Second; time.Sleep(time.Millisecond) {
		if now, err := term.GetState(int(f.Fd())); err != nil || *now != *before {
			return
		}
	}
}

// readHidden reads a password from the terminal f, without showing it. After an interrupt, the terminal shows
// again what is typed.
func readHidden(cmd *cobra.Command, f *os.File, question string) (string, error) {
	fmt.Fprint(cmd.ErrOrStderr(), question) //nolint:errcheck // the user would see that it is missing
	before, err := term.GetState(int(f.Fd()))
	if err != nil {
		return "", fail(exitIO, "cannot read the password from the terminal: %w", err)
	}
	b, err := await(cmd.Context(), func() ([]byte, error) { return term.ReadPassword(int(f.Fd())) })
	fmt.Fprintln(cmd.ErrOrStderr()) //nolint:errcheck // see above
	if cmd.Context().Err() != nil {
		awaitChange(f, before)
		if err := term.Restore(int(f.Fd()), before); err != nil {
			return "", fail(exitIO, "cannot reset the terminal: %w; run stty sane", err)
		}
		return "", ErrInterrupted
	}
	if err != nil {
		return "", fail(exitIO, "cannot read the password from the terminal: %w", err)
	}
	return string(b), nil
}

package cli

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

	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/userfile"
)

// Stdin returns the standard input if it is a terminal, or else nil.
func Stdin(cmd *cobra.Command) *os.File { return TerminalOf(cmd.InOrStdin()) }

// TerminalOf returns a reader or a writer as a file if it is a terminal, or else nil.
func TerminalOf(stream any) *os.File {
	if w, ok := stream.(io.Writer); ok {
		stream = UnwrapWriter(w)
	}
	f, ok := stream.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return nil
	}
	return f
}

// AskNewPassword reads a new password twice from the terminal, without showing it. If the standard
// input is no terminal, or interactive is false, it reads one line.
func AskNewPassword(cmd *cobra.Command, user string, interactive bool) (string, error) {
	f := Stdin(cmd)
	if !interactive || f == nil {
		password, err := ReadLine(cmd)
		if cmd.Root().Name() == "etcdctl" { // scripts for coordd rely on the whole line
			password = strings.TrimSpace(password)
		}
		return password, cmp.Or(err, checkPassword(password, user))
	}
	first, err := ReadHidden(cmd, f, "Password of "+user+": ")
	if err != nil {
		return "", err
	}
	again, err := ReadHidden(cmd, f, "Type password of "+user+" again for confirmation: ")
	if err != nil {
		return "", err
	}
	if first != again {
		return "", Errorf(ExitArguments, "the two passwords differ")
	}
	return first, checkPassword(first, user)
}

// maxLineBytes is the limit for a password or an answer.
const maxLineBytes = 64 << 10

// ReadLine returns the first line of the standard input. It leaves the rest to the command.
func ReadLine(cmd *cobra.Command) (string, error) {
	in := userfile.Limit(bytewise{NewInput(cmd)}, maxLineBytes)
	line, err := bufio.NewReader(userfile.NewTextReader(in)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", OrInterrupted(cmd.Context(), Errorf(ExitIO, "cannot read the password from the standard input: %w", err))
	}
	return strings.TrimRight(line, "\r\n"), nil
}

// bytewise keeps a buffered reader from reading ahead.
type bytewise struct{ in io.Reader }

// Read reads at most one byte.
func (b bytewise) Read(p []byte) (int, error) { return b.in.Read(p[:min(len(p), 1)]) }

// FromWindows reports whether a text has the line end or the byte order mark of a file from Windows.
func FromWindows(text string) bool { return strings.ContainsAny(text, "\r\ufeff") }

func checkPassword(password, user string) error {
	if password == "" {
		return Errorf(ExitArguments, "no password for user %q: type one, or send it to the standard input", user)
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

// ReadHidden reads a password from the terminal f, without showing it. After an interrupt, the terminal shows
// again what is typed.
func ReadHidden(cmd *cobra.Command, f *os.File, question string) (string, error) {
	fmt.Fprint(cmd.ErrOrStderr(), keytext.Printable(question)) // error ignored: the user would see that it is missing
	before, err := term.GetState(int(f.Fd()))
	if err != nil {
		return "", Errorf(ExitIO, "cannot read the password from the terminal: %w", err)
	}
	b, err := Await(cmd.Context(), func() ([]byte, error) { return term.ReadPassword(int(f.Fd())) })
	fmt.Fprintln(cmd.ErrOrStderr()) // error ignored: the user would see that it is missing
	if cmd.Context().Err() != nil {
		awaitChange(f, before)
		if err := term.Restore(int(f.Fd()), before); err != nil {
			return "", Errorf(ExitIO, "cannot reset the terminal: %w; run stty sane", err)
		}
		return "", ErrInterrupted
	}
	if err != nil {
		return "", Errorf(ExitIO, "cannot read the password from the terminal: %w", err)
	}
	return string(b), nil
}

package keytext

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"
)

func TestPrintable(t *testing.T) {
	for _, name := range []string{
		"", `it's "a" $(b)`, `C:\new\table`, "größe", "名前\u3000一", "10.00\u202fAM", "می\u200cخواهم", "\ufffd",
	} {
		if got := Printable(name); got != name {
			t.Errorf("the ordinary name %q became %s", name, got)
		}
	}
	for name, want := range map[string]string{
		"a\nb\r\tc":                `a\nb\r\tc`,
		"\x1b]0;x\a":               `\x1b]0;x\a`,
		"\x00\x7f\u009b\u0085":     `\x00\x7f\u009b\u0085`,
		"\u202e\u2066\u200f\u061c": `\u202e\u2066\u200f\u061c`,
		"\u2028\ufeff":             `\u2028\ufeff`,
		"é\x9b\xc3":                `é\x9b\xc3`,
	} {
		if got := Printable(name); got != want || Printable(got) != want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
	if got := Value("a\u00a0b c"); got != `a\u00a0b c` {
		t.Errorf("a value hides a no-break space: %s", got)
	}
}

func TestSprintf(t *testing.T) {
	got := Sprintf("%s\n\t%-3s|%*d|%04x %q %v %v %[1]s\n%[9]s",
		"a\nb", "é", 3, 7, uint64(255), "\n", []string{"\r"}, time.Second, Layout("c\n\td\t\x1b"))
	if want := `a\nb` + "\n\t" + `é  |  7|00ff "\n" [\r] 1s a\nb` + "\nc\n\t" + `d\t\x1b`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestErrorText(t *testing.T) {
	missing := &fs.PathError{Op: "open", Path: "a\nb", Err: fs.ErrNotExist}
	const shown = `open a\nb: file does not exist`
	advised := Errorf("in %s: %w.\nTry again", "c\n", missing)
	for want, err := range map[string]error{
		shown:                                  missing,
		`x\n: ` + shown + "\ny":                fmt.Errorf("x\n: %w", errors.Join(missing, errors.New("y"))),
		`x: in c\n: ` + shown + ".\nTry again": fmt.Errorf("x: %w", advised),
		shown + ", " + shown:                   fmt.Errorf("%w, %w", missing, missing),
	} {
		if got := ErrorText(err); got != want || !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// edited is an error that changes the text of its cause.
type edited struct {
	error
	from, to string
}

func (e edited) Error() string { return strings.ReplaceAll(e.error.Error(), e.from, e.to) }
func (e edited) Unwrap() error { return e.error }

func TestErrorTextOfEditedCause(t *testing.T) {
	both := errors.Join(errors.New("in temp"), errors.New("other"))
	for name, want := range map[string]string{"file\x1b": "in file\\x1b\nother", "a\nb": `in a\nb\nother`} {
		if got := ErrorText(edited{both, "temp", name}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// counted is an error that counts the requests for its text.
type counted struct{ calls int }

func (c *counted) Error() string {
	c.calls++
	return "x"
}

func TestErrorTextOfNestedJoins(t *testing.T) {
	const n = 200
	var all error
	each := new(counted)
	for range n {
		all = errors.Join(all, each)
	}
	if got := ErrorText(all); got+"\n" != strings.Repeat("x\n", n) || each.calls > 2*n {
		t.Errorf("got %q after %d calls of Error", got, each.calls)
	}
}

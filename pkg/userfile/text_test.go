package userfile

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"testing/synctest"
)

// The writer keeps the input open, like a user at a terminal.
func TestEncodings(t *testing.T) {
	for in, want := range map[string]string{
		"\n": "\n", "a\xff\n": "a\xff\n", "\ufeffä\xff\n": "ä\xff\n", "\xff\xfe\xe4\x00\n\x00": "ä\n", "\xfe\xff\x00\xe4\x00\n": "ä\n",
	} {
		synctest.Test(t, func(t *testing.T) {
			r, w := io.Pipe()
			go func() { _, _ = io.WriteString(w, in) }()
			line, err := bufio.NewReader(NewTextReader(r)).ReadString('\n')
			if whole := string(DecodeText([]byte(in))); err != nil || line != want || whole != want {
				t.Errorf("%q: got %q and %q, %v", in, line, whole, err)
			}
		})
	}
}

func TestPEM(t *testing.T) {
	const block = "-----BEGIN X-----\nQQ==\n-----END X-----"
	const two = block + "\n" + block
	for _, in := range []string{
		block + " \ufeff" + block, two + "\r\n\x1a",
		two, block + block, "\ufeff" + block + "\n\ufeff" + block, strings.ReplaceAll(two, "\n", "\r"), " " + strings.ReplaceAll(two, "\n", " \r\n\u00a0\t"),
	} {
		if got := string(PEM([]byte(in))); strings.Trim(got, "\n") != two {
			t.Errorf("%q: got %q", in, got)
		}
	}
	if binary := "\xff\xfe \r\n"; string(PEM([]byte(binary))) != binary {
		t.Error("content without a block was changed")
	}
}

// With quadratic time, these inputs would take hours.
func TestPEMOfLargeInput(t *testing.T) {
	const n = 1 << 20
	for filler, want := range map[string]string{
		" ":             "",
		"-":             strings.Repeat("-", n),
		"\xff":          strings.Repeat("\xff", n),
		" \r":           strings.Repeat("\n", n),
		pemBegin + "X ": strings.TrimSpace(strings.Repeat(pemBegin+"X ", n)),
	} {
		const head = pemBegin + "X-----\n"
		if got := PEM([]byte(head + strings.Repeat(filler, n))); string(got) != head+want+"\n" {
			t.Errorf("%q: got %.60q", filler, got)
		}
	}
}

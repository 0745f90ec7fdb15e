// Package usertext decodes text as editors and shells save it, with a byte order mark or in UTF-16.
//
// This package is not a supported API: programs should use client or embed.
//
// Windows programs begin a file with a byte order mark, and PowerShell writes UTF-16. This package
// converts such text to UTF-8 without the mark. It does not change the encoding of other input. Use it
// for settings, passwords and commands, and never for the values of keys, which are bytes.
package usertext

import (
	"bufio"
	"bytes"
	"io"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns content without a byte order mark. If the mark is that of UTF-16, it returns UTF-8.
func Decode(content []byte) []byte {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), content)
	if err != nil {
		return content
	}
	return text
}

// NewReader returns a reader that converts r like [Decode]. It does not wait for more than one line, so r may
// be a terminal.
func NewReader(r io.Reader) io.Reader { return &reader{source: bufio.NewReader(r)} }

type reader struct {
	source *bufio.Reader
	text   io.Reader // nil before the first byte
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	if r.text == nil {
		first, err := r.source.Peek(1)
		if err != nil {
			return 0, err
		}
		r.text = r.source
		if first[0] == 0xef || first[0] >= 0xfe { // the decoder waits for three bytes
			r.text = transform.NewReader(r.source, unicode.BOMOverride(transform.Nop))
		}
	}
	return r.text.Read(p)
}

var (
	// lineBreak matches a line end of any system with the invisible characters around it.
	lineBreak = regexp.MustCompile(`[\t\p{Z}\p{Cf}]*(^|\r\n|\r|\n|$)[\t\p{Z}\p{Cf}\x1a]*`)
	// joint matches the place where cat has joined two PEM files, of which the first has no final line end.
	joint = regexp.MustCompile(`-----[\t\p{Z}\p{Cf}]*-----BEGIN `)
)

// PEM returns content in the form that package encoding/pem needs, which silently skips blocks that are indented
// or follow a byte order mark. Content without a PEM block, such as DER or a secret, is returned unchanged.
func PEM(content []byte) []byte {
	text := Decode(content)
	if !bytes.Contains(text, []byte("-----BEGIN ")) {
		return content
	}
	return lineBreak.ReplaceAll(joint.ReplaceAll(text, []byte("-----\n-----BEGIN ")), []byte("\n"))
}

// List returns the items of a list without the spaces around them, and without empty items.
func List(items []string) []string {
	var clean []string
	for _, item := range items {
		if item = strings.TrimSpace(strings.TrimPrefix(item, "\ufeff")); item != "" {
			clean = append(clean, item)
		}
	}
	return clean
}

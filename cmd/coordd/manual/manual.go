// Package manual lists, searches and prints the manual that the program contains.
//
// This package is not a supported API: programs should use client or embed.
//
// A citation is the path of a page in the repository, with an optional anchor: docs/recovery.md#lost-quorum. An anchor
// is a heading in lower case, without punctuation, and with hyphens for spaces.
package manual

import (
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/coordd/coordd"
	"github.com/coordd/coordd/docs"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/lazy"
)

var citation = lazy.Regexp(`\bdocs/[\w-]+\.md(#[\w-]+)?`)

// Cited returns the first citation in a message that the manual has, or "". A user's key may only look like one.
func Cited(message string) string {
	for _, c := range citation().FindAllString(message, -1) {
		if _, err := Read(c); err == nil {
			return c
		}
	}
	return ""
}

// Hint returns how to read what a message cites, or "" if it cites nothing.
func Hint(message string) string {
	if c := Cited(message); c != "" {
		return "to read that page, run: coordd manual " + c
	}
	return ""
}

// Read returns the page or the section of a citation. The folder and the extension of a page are optional, and the
// punctuation of a sentence around the citation is ignored.
func Read(cited string) (string, error) {
	name, anchor, _ := strings.Cut(strings.ToLower(strings.Trim(cited, " ()\"'`.,:;")), "#")
	if _, below, found := strings.Cut(name, "docs/"); found { // a browser makes a URL of the citation in an alert
		name = below
	}
	text, err := file(name)
	if err != nil {
		return "", fmt.Errorf("the manual has no page %q: `coordd manual` lists the pages", name)
	}
	if anchor == "" {
		return text, nil
	}
	p := parse(text)
	if s, found := p.find(anchor); found {
		return s, nil
	}
	return "", keytext.Errorf("the page %s has no section %q: omit it, or use one of these:\n  %s",
		name, anchor, keytext.Layout(strings.Join(p.anchors(), "\n  ")))
}

// file returns the text of a file in docs, or of a page at the top of the repository. name is in lower case.
func file(name string) (string, error) {
	if path.Ext(name) == "" {
		name += ".md"
	}
	data, err := fs.ReadFile(docs.Files(), name)
	if err != nil {
		data, err = fs.ReadFile(coordd.Files(), strings.ToUpper(strings.TrimSuffix(name, ".md"))+".md")
	}
	return string(data), err
}

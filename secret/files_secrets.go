package secret

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"

	"github.com/coordd/coordd/pkg/userfile"
)

// NewSecret creates a file with one secret, which only its owner can read. It never replaces a file.
func NewSecret(path string) (*Set, error) {
	if err := CheckPath(path); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("%s exists, and a cluster may depend on it: choose another name, "+
			"or rotate the secret with \"coordd secret add\"", path)
	} else if err != nil {
		return nil, err
	}
	content := New()
	if err := errors.Join(fill(f, content), syncParent(path)); err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return Parse(content)
}

// AddSecret appends a new secret to a file, and returns all its secrets.
func AddSecret(path string) (*Set, error) {
	return edit(path, func(_ *Set, text []byte) ([]byte, error) {
		end := "\n"
		if bytes.Contains(text, []byte("\r\n")) {
			end = "\r\n"
		}
		if !bytes.HasSuffix(text, []byte("\n")) {
			text = append(text, end...)
		}
		return fmt.Appendf(text, "%s%s", bytes.TrimSpace(New()), end), nil
	})
}

// RemoveSecret removes a secret from a file, and returns the others. It refuses the last one.
func RemoveSecret(path, id string) (*Set, error) {
	return edit(path, func(set *Set, text []byte) ([]byte, error) {
		word := string(bytes.TrimSpace(set.Line(id)))
		switch {
		case word == "": // id may be a secret, so the error omits it
			return nil, fmt.Errorf("%s has no secret with this id, only %v", path, set)
		case len(set.IDs()) == 1:
			return nil, fmt.Errorf("%s is the only secret in %s: first add another one with \"coordd secret add\"", id, path)
		}
		return regexp.MustCompile(`(?im)^[ \t]*`+word+`[ \t]*\r?\n|`+word).ReplaceAll(text, nil), nil
	})
}

// edit replaces the text of a valid file by the result of change, in UTF-8.
func edit(path string, change func(set *Set, text []byte) ([]byte, error)) (*Set, error) {
	if err := CheckPath(path); err != nil {
		return nil, err
	}
	content, err := read(path)
	if err != nil {
		return nil, err
	}
	set, err := Parse(content)
	if err != nil {
		return nil, fmt.Errorf("secret file %s: %w", path, err)
	}
	if content, err = change(set, bytes.ReplaceAll(userfile.DecodeText(content), []byte("\ufeff"), nil)); err != nil {
		return nil, err
	}
	if set, err = Parse(content); err != nil {
		return nil, fmt.Errorf("secret file %s was not changed: the new %w", path, err)
	}
	return set, replace(path, content, 0o600)
}

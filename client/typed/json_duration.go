package typed

import (
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"time"
)

// decodeDuration decodes a string such as "5s". It leaves nanoseconds to json, which are strings in the keys of a map
// and with the tag option string.
func decodeDuration(d *jsontext.Decoder, to *time.Duration) error {
	quoted, _ := jsonv2.GetOption(d.Options(), jsonv2.StringifyNumbers)
	in, length := d.StackIndex(d.StackDepth())
	isKey := in == '{' && length%2 == 0
	if quoted || isKey || d.PeekKind() != '"' {
		return errors.ErrUnsupported
	}
	token, err := d.ReadToken()
	if err != nil {
		return err
	}
	written := token.String()
	if *to, err = time.ParseDuration(strings.TrimSpace(written)); err != nil {
		return fmt.Errorf(`%.40q in %q is not a duration such as "250ms", "5s" or "1h30m"`, written, pathOf(d))
	}
	return nil
}

// pathOf returns the path of the value that a decoder has just read.
func pathOf(d *jsontext.Decoder) string {
	path, depth := "", 0
	for step := range d.StackPointer().Tokens() {
		depth++
		if in, _ := d.StackIndex(depth); in == '[' {
			path += "[" + step + "]"
		} else {
			path = below(path, step)
		}
	}
	if path == "" {
		return "."
	}
	return path
}

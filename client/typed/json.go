package typed

// This file and the files json_*.go compare stored JSON with a Go type. [unmarshalJSON] decodes JSON as people save
// it. [completeJSON] adds defaults and finds unknown fields. [mergeJSON] applies a new value to the stored one, and
// keeps what the type cannot hold.
//
// They rearrange pieces of JSON text, so numbers keep their digits. They leave the conversion of values to
// encoding/json/v2 with the options of v1, and also ask that package which field a name sets. They keep no state.

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"
)

var decoding = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(decodeDuration)))

// decode is like json.Unmarshal. It also accepts durations such as "5s".
func decode(data []byte, pointer any) error { return jsonv2.Unmarshal(data, pointer, decoding) }

// unmarshalJSON is like json.Unmarshal into a zero value. It also accepts a byte order mark and durations
// such as "5s". Its errors name causes that an editor does not show.
func unmarshalJSON(data []byte, pointer any) error {
	data = withoutMark(data)
	err := decode(data, pointer)
	if e, ok := errors.AsType[*json.SyntaxError](err); ok && !json.Valid(data) {
		if cause := checkUTF8(data); cause != nil {
			return fmt.Errorf("%w (%w)", cause, err)
		}
		r, size := utf8.DecodeLastRune(data[:e.Offset])
		at := int(e.Offset) - size
		if size > 1 && !endsEarly(data) {
			return fmt.Errorf("line %d has the character %#U (%w)", lineAt(data, at), r, err)
		}
		if line := lineAt(data, at); line > 1 {
			return fmt.Errorf("line %d: %w", line, err)
		}
	}
	return err
}

// endsEarly reports whether data ends within a value.
func endsEarly(data []byte) bool {
	_, err := newDecoder(data).ReadValue()
	return errors.Is(err, io.ErrUnexpectedEOF)
}

// checkUTF8 returns an error with the cause if JSON has another encoding than UTF-8.
func checkUTF8(data []byte) error {
	if len(data) >= 2 && (min(data[0], data[1]) == 0 || min(data[0], data[1]) >= 0xfe) {
		return errors.New("the value is UTF-16, UTF-32 or binary, and must be saved as UTF-8")
	}
	for at, r := range string(data) {
		if r == utf8.RuneError && !bytes.HasPrefix(data[at:], []byte("\ufffd")) {
			return fmt.Errorf("line %d has the byte %#x of an encoding such as Windows-1252, "+
				"and must be saved as UTF-8", lineAt(data, at), data[at])
		}
	}
	return nil
}

func withoutMark(data []byte) []byte { return bytes.TrimLeft(data, "\ufeff") }

func lineAt(data []byte, offset int) int { return 1 + bytes.Count(data[:offset], []byte("\n")) }

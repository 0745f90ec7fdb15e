package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/coordd/coordd/pkg/keytext"
)

// PlainLog returns a writer that takes whole lines of a member's log in JSON, and writes them to w as plain text: the
// time of day, the level, the message, and the fields as name=value. It omits the place in the code.
func PlainLog(w io.Writer) io.Writer { return plainLog{w} }

type plainLog struct{ out io.Writer }

// Write implements [io.Writer]. A line that is not an object of JSON is only made printable.
func (p plainLog) Write(lines []byte) (int, error) {
	var text []byte
	for line := range bytes.Lines(lines) {
		text = append(text, plainLine(line)...)
	}
	if _, err := p.out.Write(text); err != nil {
		return 0, err
	}
	return len(lines), nil
}

// plainLine converts one line. It reads the fields one by one, which keeps their order.
func plainLine(line []byte) []byte {
	d := json.NewDecoder(bytes.NewReader(line))
	if first, _ := d.Token(); first != json.Delim('{') {
		return []byte(keytext.Layout(line).String())
	}
	head, fields := map[any]string{}, ""
	for d.More() {
		name, _ := d.Token() // after an error, Decode fails, too
		var raw json.RawMessage
		if d.Decode(&raw) != nil {
			return []byte(keytext.Layout(line).String())
		}
		value := string(raw)
		isText := json.Unmarshal(raw, &value) == nil
		if _, seen := head[name]; !seen && (name == "ts" || name == "level" || name == "msg" || name == "caller") {
			head[name] = value
			continue
		}
		if isText && (value == "" || strings.ContainsAny(value, ` "`)) {
			value = strconv.Quote(value)
		}
		fields += fmt.Sprintf(" %s=%s", name, value)
	}
	_, clock, _ := strings.Cut(head["ts"], "T")
	text := fmt.Sprintf("%.12s %-5s %s%s", clock, strings.ToUpper(head["level"]), head["msg"], fields)
	return []byte(keytext.Printable(text) + "\n") // keys and names of users must not control the terminal
}

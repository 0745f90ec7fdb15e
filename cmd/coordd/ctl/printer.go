package ctl

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// printer writes responses in the format of --write-out.
type printer struct {
	out, errOut io.Writer
	format      string
	hex         bool
}

// formats are the values of --write-out.
var formats = []string{"simple", "json", "fields", "table", "protobuf"}

// knownFormat reports whether a format exists.
func knownFormat(format string) bool { return slices.Contains(formats, format) }

// view has the forms of a response, one for each format. A format whose form is nil is not
// supported.
type view struct {
	simple  func(w *lines)
	fields  func(w *lines)
	json    any               // encoded as JSON
	message proto.Message     // encoded as protobuf
	table   func() [][]string // returns the rows; the first one is the head
}

// response is a message with a header.
type response interface {
	proto.Message
	GetHeader() *rpcpb.ResponseHeader
}

// lines collects the text of a response, so that it is written at once.
type lines struct {
	strings.Builder
	hex bool
}

// line adds a line.
func (l *lines) line(format string, args ...any) { fmt.Fprintf(l, format+"\n", args...) }

// rows adds a line for each row, with commas between its cells.
func (l *lines) rows(rows ...[]string) {
	for _, row := range rows {
		l.line("%s", strings.Join(row, ", "))
	}
}

// field adds a field.
func (l *lines) field(name string, value any) { l.line("%q : %v", name, value) }

// id adds a field with an id, which is hexadecimal with --hex.
func (l *lines) id(name string, value uint64) {
	if l.hex {
		l.line("%q : %x", name, value)
		return
	}
	l.line("%q : %d", name, value)
}

// text returns bytes as a string, or as \xNN with --hex.
func (l *lines) text(b []byte) string {
	if !l.hex {
		return string(b)
	}
	var out strings.Builder
	for _, c := range b {
		fmt.Fprintf(&out, `\x%02x`, c)
	}
	return out.String()
}

// quoted returns bytes as a quoted string, also with --hex.
func (l *lines) quoted(b []byte) string { return strconv.Quote(string(b)) }

// show writes a view in the format of the printer.
func (p *printer) show(v view) error {
	if m, ok := v.message.(response); ok {
		hideLeader(m.GetHeader())
	}
	w := &lines{hex: p.hex}
	switch {
	case p.format == "json" && v.json != nil:
		b, err := json.Marshal(v.json)
		if err != nil {
			return fmt.Errorf("cannot encode the response as JSON: %w", err)
		}
		w.line("%s", b)
	case p.format == "protobuf" && v.message != nil:
		b, err := proto.Marshal(v.message)
		if err != nil {
			return fmt.Errorf("cannot encode the response: %w", err)
		}
		w.Write(b)
	case p.format == "table" && v.table != nil:
		drawTable(w, v.table())
	case p.format == "fields" && v.fields != nil:
		v.fields(w)
	case p.format == "simple" && v.simple != nil:
		v.simple(w)
	default:
		return fail(exitFeature, "%s not supported as output format", p.format)
	}
	return p.write(w.String())
}

// write writes a text, whatever the format is.
func (p *printer) write(text string) error {
	if _, err := io.WriteString(p.out, text); err != nil {
		return fail(exitIO, "cannot write the output: %w", err)
	}
	return nil
}

// hideLeader removes the field of a header that etcd does not have.
func hideLeader(h *rpcpb.ResponseHeader) {
	if h != nil {
		h.LeaderId = 0
	}
}

// header adds the fields of a header.
func (l *lines) header(h *rpcpb.ResponseHeader) {
	l.id("ClusterID", h.GetClusterId())
	l.id("MemberID", h.GetMemberId())
	if h.GetRevision() > 0 {
		l.field("Revision", h.GetRevision())
	}
	l.field("RaftTerm", h.GetRaftTerm())
}

// kvFields adds the fields of a pair, with a prefix to their names.
func (l *lines) kvFields(prefix string, kv *kvpb.KeyValue) {
	l.field(prefix+"Key", l.quoted(kv.GetKey()))
	l.field(prefix+"CreateRevision", kv.GetCreateRevision())
	l.field(prefix+"ModRevision", kv.GetModRevision())
	l.field(prefix+"Version", kv.GetVersion())
	l.field(prefix+"Value", l.quoted(kv.GetValue()))
	if l.hex {
		l.line("%q : %016x", prefix+"Lease", kv.GetLease())
	} else {
		l.field(prefix+"Lease", kv.GetLease())
	}
}

// kv adds the lines of a pair.
func (l *lines) kv(kv *kvpb.KeyValue, valueOnly bool) {
	if !valueOnly {
		l.line("%s", l.text(kv.GetKey()))
	}
	l.line("%s", l.text(kv.GetValue()))
}

// drawTable adds a table. The first row is the head.
func drawTable(w *lines, rows [][]string) {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], len([]rune(cell)))
		}
	}
	rule := func(left, cross, right string) {
		parts := make([]string, len(widths))
		for i, n := range widths {
			parts[i] = strings.Repeat("─", n+2)
		}
		w.line("%s%s%s", left, strings.Join(parts, cross), right)
	}
	rule("┌", "┬", "┐")
	for at, row := range rows {
		text := "│"
		for i, cell := range row {
			space := widths[i] - len([]rune(cell))
			before := space
			if at == 0 {
				cell, before = strings.ToUpper(cell), space/2
			}
			text += " " + strings.Repeat(" ", before) + cell + strings.Repeat(" ", space-before) + " │"
		}
		w.line("%s", text)
		if at == 0 {
			rule("├", "┼", "┤")
		}
	}
	rule("└", "┴", "┘")
}

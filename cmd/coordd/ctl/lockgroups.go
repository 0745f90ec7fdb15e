package ctl

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/operator/doctor"
	"github.com/coordd/coordd/internal/operator/servicelist"
)

// groupList is the part of the output of locks that describes groups.
type groupList []servicelist.Group

// owned returns the shards of an instance as text.
func owned(in servicelist.Instance) string {
	text := fmt.Sprint("owns ", len(in.Shards))
	if details := strings.Trim(in.Shards.String()+"; "+in.Note, "; "); details != "" {
		text += " (" + details + ")"
	}
	return text
}

// problem adds the line for the problem of a job or a group, if it has one.
func (l *lines) problem(p doctor.Problem) {
	if p.Check != "" {
		l.line("  %s: %s", p.Check, p.Text)
	}
}

func (l groupList) simple(w *lines) {
	for _, g := range l {
		w.line("group %s shards %d unowned %d", w.key(g.Name), g.Shards, len(g.Unowned))
		for _, in := range g.Instances {
			w.line("  instance %016x %s record %s", in.Lease, owned(in), keytext.Printable(in.Record))
		}
		w.problem(g.Problem)
	}
}

func (l groupList) fields(w *lines) {
	for _, g := range l {
		w.field("Group", w.quoted(g.Name))
		w.field("TotalShards", g.Shards)
		w.field("Unowned", []int(g.Unowned))
		w.field("Problem", strconv.Quote(g.Problem.Check))
		for _, in := range g.Instances {
			w.id("Instance", uint64(in.Lease))
			w.field("Record", strconv.Quote(in.Record))
			w.field("Shards", []int(in.Shards))
		}
	}
}

// rows returns rows with the columns of the table of locks.
func (l groupList) rows() (rows [][]string) {
	for _, g := range l {
		name, kind := keytext.Key(g.Name), fmt.Sprint("group shards ", g.Shards)
		for _, in := range g.Instances {
			rows = append(rows, []string{name, kind, owned(in), "", fmt.Sprintf("%016x", in.Lease), "", "", keytext.Printable(in.Record), ""})
		}
		if len(g.Unowned) > 0 {
			rows = append(rows, []string{name, kind, "unowned " + g.Unowned.String(), "", "", "", "", g.Problem.Check, ""})
		}
	}
	return rows
}

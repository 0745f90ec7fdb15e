package ctl

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/coordd/coordd/admin/locklist"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/pkg/keytext"
)

// groupList is the part of the output of locks that describes groups.
type groupList []locklist.Group

// owned returns the shards of an instance as text.
func owned(in locklist.Instance) string {
	text := fmt.Sprint("owns ", len(in.Shards))
	if details := strings.Trim(in.Shards.String()+"; "+in.Note, "; "); details != "" {
		text += " (" + details + ")"
	}
	return text
}

// writeProblem adds the line for the problem of a job or a group, if it has one.
func writeProblem(l *cli.Lines, p doctor.Problem) {
	if p.Check != "" {
		l.Line("  %s: %s", p.Check, p.Text)
	}
}

func (l groupList) simple(w *cli.Lines) {
	for _, g := range l {
		w.Line("group %s shards %d unowned %d", w.Key(g.Name), g.Shards, len(g.Unowned))
		for _, in := range g.Instances {
			w.Line("  instance %016x %s record %s", in.Lease, owned(in), in.Record)
		}
		writeProblem(w, g.Problem)
	}
}

func (l groupList) fields(w *cli.Lines) {
	for _, g := range l {
		w.Field("Group", w.Quoted(g.Name))
		w.Field("TotalShards", g.Shards)
		w.Field("Unowned", []int(g.Unowned))
		w.Field("Problem", strconv.Quote(g.Problem.Check))
		for _, in := range g.Instances {
			w.ID("Instance", uint64(in.Lease))
			w.Field("Record", strconv.Quote(in.Record))
			w.Field("Shards", []int(in.Shards))
		}
	}
}

// rows returns rows with the columns of the table of locks.
func (l groupList) rows() (rows [][]string) {
	for _, g := range l {
		name, kind := keytext.Key(g.Name), fmt.Sprint("group shards ", g.Shards)
		for _, in := range g.Instances {
			rows = append(rows, []string{
				name,
				kind,
				owned(in),
				"",
				fmt.Sprintf("%016x", in.Lease),
				"",
				"",
				in.Record,
				"",
			})
		}
		if len(g.Unowned) > 0 {
			rows = append(rows, []string{name, kind, "unowned " + g.Unowned.String(), "", "", "", "", g.Problem.Check, ""})
		}
	}
	return rows
}

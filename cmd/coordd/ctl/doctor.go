package ctl

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/cmd/coordd/internal/inspect"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/operator/doctor"
)

// doctorPatience is the time for which doctor waits for further endpoints. A starting member needs
// almost two seconds.
const doctorPatience = 3 * time.Second

func newDoctor(s *settings) *cobra.Command {
	var dir datadir.Dir
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Find faults and risks, and show what to do next",
		Long: "Examines the cluster, and changes nothing. Each finding says what was seen, what it means, and what to do next. One\n" +
			"endpoint is enough. With several, it also sees members that are cut off, and endpoints of different clusters.\n" +
			"The exit code is 1 if something is broken or about to break. Advice alone does not change it.\n" +
			"docs/checks.md lists the checks.\n\n" +
			"With --data-dir, it examines the files of a stopped member instead.",
		Example: "  coordd doctor --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379\n  coordd doctor --data-dir /var/lib/coordd",
		Args:    arguments(0, 0, "no arguments; name a directory with --data-dir"),
	}
	c.Flags().StringVar(&dir.Root, "data-dir", "", "data directory of a stopped member to examine")
	c.Flags().StringVar(&dir.WAL, "wal-dir", "", "directory of its WAL (default within the data directory)")
	s.online(c)
	connect := c.PersistentPreRunE
	c.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case dir.Root != "":
			return s.fromEnvironment(cmd.Flags())
		case dir.WAL != "" || cmd.Flags().Changed("data-dir"):
			return fail(exitArguments, "name the data directory of a stopped member with --data-dir")
		}
		return connect(cmd, args)
	}
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if dir.Root != "" {
			return s.examineDirectory(cmd, dir)
		}
		return s.examineCluster(cmd)
	}
	return c
}

func (s *settings) examineCluster(cmd *cobra.Command) error {
	deadline := time.Now().Add(doctorPatience)
	answers, err := s.describeAll(cmd.Context(), 0, func(*coorddpb.DescribeResponse) time.Duration { return time.Until(deadline) })
	if err != nil {
		return err
	}
	result := struct {
		Findings   []doctor.Finding `json:"findings"`
		Restricted bool             `json:"restricted"`
	}{doctor.Examine(answers, s.connectionFlags()), slices.ContainsFunc(answers, func(a doctor.Answer) bool { return a.Description.GetRestricted() })}
	return s.showFindings(cmd, result.Findings, view{json: result, simple: func(w *lines) {
		writeFindings(w, result.Findings)
		if result.Restricted {
			w.line("Flags, listeners and certificates were not examined: that needs the role root.")
		}
	}})
}

func (s *settings) examineDirectory(cmd *cobra.Command, dir datadir.Dir) error {
	d, err := inspect.Examine(cmd.Context(), dir)
	if err != nil {
		return interrupted(cmd.Context(), err)
	}
	return s.showFindings(cmd, d.Findings, view{json: d, simple: func(w *lines) {
		if d.MemberID != "" {
			w.line("Member:     %s (%s) of cluster %s", keytext.Printable(cmp.Or(d.Name, "without a name")), d.MemberID, d.ClusterID)
			w.line("WAL:        up to entry %d of term %d", d.LastIndex, d.LastTerm)
		}
		if d.Origin != "" {
			w.line("Data file:  up to entry %d, revision %d; origin %s, format level %d", d.Applied, d.Revision, d.Origin, d.FormatLevel)
			w.line("Members:    %s", keytext.Printable(strings.Join(d.Members, ",")))
		}
		if d.Whole {
			w.line("The WAL and the data file are whole.")
		}
		if w.Len() > 0 {
			w.line("")
		}
		writeFindings(w, d.Findings)
	}})
}

// showFindings writes a view, and returns the exit code for its findings.
func (s *settings) showFindings(cmd *cobra.Command, findings []doctor.Finding, v view) error {
	if err := s.printer(cmd).show(v); err != nil {
		return err
	}
	if slices.ContainsFunc(findings, func(f doctor.Finding) bool { return f.Severity != doctor.Advice }) {
		return &ExitError{Code: exitError}
	}
	return nil
}

func writeFindings(w *lines, findings []doctor.Finding) {
	count := map[doctor.Severity]int{}
	for _, f := range findings {
		count[f.Severity]++
		w.line("%s: %s", strings.ToUpper(string(f.Severity)), f.Check)
		w.wrapped("  Seen:   ", f.Seen)
		w.wrapped("  Means:  ", f.Means)
		for _, step := range f.Next {
			w.wrapped("  Next:   ", step.Text)
			if step.Command != "" {
				w.line("            %s", step.Command)
			}
		}
		w.line("")
	}
	if len(findings) == 0 {
		w.line("No findings.")
		return
	}
	w.line("%s: %d broken, %d urgent, %d advice.", english.Plural(len(findings), "finding", ""), count[doctor.Broken], count[doctor.Urgent], count[doctor.Advice])
}

// textWidth is the width at which findings are wrapped.
const textWidth = 100

// wrapped adds a text after a label, with further lines below its beginning.
func (l *lines) wrapped(label, text string) {
	line := label
	for word := range strings.FieldsSeq(text) {
		if len(line) > len(label) && len(line)+len(word) > textWidth {
			l.line("%s", strings.TrimRight(line, " "))
			line = strings.Repeat(" ", len(label))
		}
		line += word + " "
	}
	l.line("%s", strings.TrimRight(line, " "))
}

package main

import (
	"flag"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/embed"
)

// visibleCommands returns the sub-commands of c, without the internal ones and the topics of the help.
func visibleCommands(c *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(c.Commands()), func(sub *cobra.Command) bool { return sub.Hidden })
}

// printed returns the output of a command line that must succeed. Its first word is the name of the program.
func printed(t *testing.T, line string) string {
	t.Helper()
	var out, errs strings.Builder
	if code := run(t.Context(), strings.Fields(line), nil, &out, &errs); code != 0 || errs.Len() > 0 {
		t.Fatalf("%s: exit %d\n%s%s", line, code, &out, &errs)
	}
	return out.String()
}

// listedFlags returns the names of the flags that begin a line in the lists of a help.
func listedFlags(help string) (names []string) {
	for _, m := range regexp.MustCompile(`(?m)^  (?:-\w, |    )?--([\w.-]+)`).FindAllStringSubmatch(help, -1) {
		names = append(names, m[1])
	}
	return names
}

// flagNames returns the sorted names of the flags that are not hidden.
func flagNames(flags *pflag.FlagSet) (names []string) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return names
}

func TestHelpIsOneScreen(t *testing.T) {
	screen := printed(t, "coordd --help")
	if strings.Count(screen, "\n") > 23 || regexp.MustCompile(`.{81}`).MatchString(screen) {
		t.Errorf("the help and the next prompt do not fit into 24 lines of 80 columns:\n%s", screen)
	}
	for _, c := range visibleCommands(newRoot(io.Discard, io.Discard)) {
		if !regexp.MustCompile(` ` + c.Name() + `\s`).MatchString(screen) {
			t.Errorf("the help lacks the command %s", c.Name())
		}
	}
	for _, name := range listedFlags(screen) {
		if embed.Flags().Lookup(name) == nil {
			t.Errorf("the server has no flag %s", name)
		}
	}
	if !strings.Contains(screen, "coordd --help-all") {
		t.Errorf("the help does not say how to see all flags:\n%s", screen)
	}
	for _, line := range []string{"coordd -h", "coordd -help", "coordd --name m1 --help"} {
		if got := printed(t, line); got != screen {
			t.Errorf("%s does not print the short help:\n%s", line, got)
		}
	}
}

func TestHelpAllHasEachFlagOfAMember(t *testing.T) {
	all := printed(t, "coordd --help-all")
	embed.Flags().VisitAll(func(f *flag.Flag) {
		if !regexp.MustCompile(` --` + regexp.QuoteMeta(f.Name) + `[\s:]`).MatchString(all) {
			t.Errorf("--help-all lacks --%s", f.Name)
		}
	})
	if got := printed(t, "etcd --help"); got != all {
		t.Errorf("etcd --help does not print the whole help:\n%s", got)
	}
}

// The help of a command lists its own flags. If the command connects to a cluster, one line refers to the shared flags.
func TestHelpOfACommandHasOnlyItsOwnFlags(t *testing.T) {
	const topic = "coordd help connection"
	shared := flagNames(connectionFlags())
	if got := listedFlags(printed(t, topic)); !slices.Equal(got, shared) {
		t.Errorf("%s lists %q, want %q", topic, got, shared)
	}
	// These commands inherit the flags of the connection, but use only files.
	offline := regexp.MustCompile(`^coordd snapshot (convert|restore|status|verify)$`)
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		path := c.CommandPath()
		c.InitDefaultHelpFlag()
		want := flagNames(c.LocalNonPersistentFlags())
		references := 0
		switch {
		case offline.MatchString(path):
			want = append(want, "write-out")
		case c.Flag("dial-timeout") != nil && c.Flag("write-out") != nil:
			references = 1
		default:
			want = slices.Concat(flagNames(c.LocalFlags()), flagNames(c.InheritedFlags()))
		}
		help := printed(t, path+" --help")
		_, lists, _ := strings.Cut(help, "\nFlags:\n")
		got := listedFlags(lists)
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) || strings.Count(help, topic) != references {
			t.Errorf("%s: want the flags %q, and %d lines with %q:\n%s", path, want, references, topic, help)
		}
		for _, sub := range visibleCommands(c) {
			visit(sub)
		}
	}
	for _, c := range visibleCommands(newRoot(io.Discard, io.Discard)) {
		visit(c)
	}
}

func TestCompletionHasTheFlagsThatHelpOmits(t *testing.T) {
	server := pflag.NewFlagSet("", pflag.ContinueOnError)
	server.AddGoFlagSet(embed.Flags())
	for command, flags := range map[string]*pflag.FlagSet{"": server, "put": connectionFlags(), "lease grant": connectionFlags()} {
		_, out, _ := exec(t, nil, strings.Fields("__completeNoDesc "+command+" --")...)
		offered := strings.Fields(out)
		for _, name := range flagNames(flags) {
			if !slices.Contains(offered, "--"+name) {
				t.Errorf("the completion of %q lacks --%s", command, name)
			}
		}
	}
}

func TestEachCommandHasAGroup(t *testing.T) {
	for _, c := range visibleCommands(newRoot(io.Discard, io.Discard)) {
		if c.GroupID == "" {
			t.Errorf("the command %s has no group: add it to tasks", c.Name())
		}
	}
}

func TestManualListsEachCommand(t *testing.T) {
	_, page, _ := exec(t, nil, "manual", "commands")
	table, _, _ := strings.Cut(page, "\n## ")
	for _, c := range visibleCommands(newRoot(io.Discard, io.Discard)) {
		if !strings.Contains(table, "`"+c.Name()+"`") {
			t.Errorf("the table in docs/commands.md lacks %s", c.Name())
		}
	}
}

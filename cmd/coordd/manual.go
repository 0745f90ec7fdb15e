package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/manual"
)

func newManual() *cobra.Command {
	return &cobra.Command{
		Use:        "manual [page[#section] | words]",
		SuggestFor: []string{"doc", "docs"},
		Short:      "Print or search the manual, which messages cite as docs/…",
		Long: "Prints a page or a section of this release's manual as Markdown. Without an argument, it lists the pages\n" +
			"by task. If the arguments name no page, it lists the sections that have all the words, or words that\n" +
			"begin with them. Sections that have them in the heading come first.",
		Example: "  coordd manual quickstart | less\n  coordd manual docs/recovery.md#lost-quorum\n  coordd manual split brain\n" +
			"  coordd manual rotate cert\n  coordd manual docs/monitoring/rules.yml > coordd-rules.yml",
		ValidArgsFunction: func(*cobra.Command, []string, string) (pages []cobra.Completion, _ cobra.ShellCompDirective) {
			for _, g := range manual.Contents() {
				for _, p := range g.Pages {
					pages = append(pages, cobra.CompletionWithDesc(p.Name, p.Title))
				}
			}
			return pages, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return listPages(cmd.OutOrStdout(), manual.Contents(),
					"To read a page, run: coordd manual PAGE\nTo search for a command or a topic, run: coordd manual WORDS")
			}
			return printManual(cmd.OutOrStdout(), args)
		},
	}
}

// printManual prints the page or section that args name. Otherwise it lists the sections that have these words.
func printManual(out io.Writer, args []string) error {
	cited := args[0]
	if len(args) > 1 {
		cited += "#" + strings.Join(args[1:], "-")
	}
	text, err := manual.Read(cited)
	if err == nil {
		_, err = io.WriteString(out, text)
		return err
	}
	if len(args) == 1 && strings.ContainsAny(cited, "#/") {
		return err
	}
	found := manual.Search(args)
	if len(found) == 0 {
		return fmt.Errorf("the manual has no page %q, and no section with all these words: "+
			"use fewer words, or list the pages with `coordd manual`", strings.Join(args, " "))
	}
	return listPages(out, []manual.Group{{Task: "these sections match", Pages: found}},
		"To read one, run: coordd manual "+found[0].Name)
}

// listPages prints groups of pages or sections, and a hint below them.
func listPages(out io.Writer, groups []manual.Group, hint string) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, g := range groups {
		fmt.Fprintf(w, "== %s\n", g.Task)
		for _, p := range g.Pages {
			fmt.Fprintf(w, "%s\t%s\n", p.Name, p.Title)
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, hint)
	return w.Flush()
}

package manual

import (
	"slices"
	"strings"
	"unicode"
)

// Entry is a page or a section in a list.
type Entry struct {
	Name  string // the argument of Read
	Title string
}

// Group is a list of pages for one kind of task.
type Group struct {
	Task  string
	Pages []Entry
}

// Contents returns the pages by task. It takes them from the table at the end of the README, so that both agree.
func Contents() []Group {
	groups := []Group{{"about coordd", []Entry{
		{"readme", "What coordd is, and how to run it"},
		{"changelog", "What each release has changed"},
		{"security", "What coordd trusts, and how to report a vulnerability"},
	}}}
	table, _ := Read("readme#documentation")
	for row := range strings.Lines(table) {
		task, pages, _ := strings.Cut(strings.TrimPrefix(row, "|"), "|")
		g := Group{Task: strings.Trim(task, " *")}
		for _, m := range link().FindAllStringSubmatch(pages, -1) {
			name, inDocs := strings.CutPrefix(strings.TrimSuffix(m[1], ".md"), "docs/")
			if text, err := file(name); err == nil && inDocs {
				g.Pages = append(g.Pages, Entry{name, parse(text).sections[0].title})
			}
		}
		if len(g.Pages) > 0 {
			groups = append(groups, g)
		}
	}
	return groups
}

// Search returns the sections that have all words, in the order of [Contents]. Those that have them in the heading come
// first. It skips the changelog, which does not describe the present.
func Search(words []string) []Entry {
	wanted := wordsOf(strings.Join(words, " "))
	if len(wanted) == 0 {
		return nil
	}
	var inHeading, inText []Entry
	for _, g := range Contents() {
		for _, p := range g.Pages {
			if p.Name == "changelog" {
				continue
			}
			text, _ := file(p.Name)
			for i, s := range parse(text).sections {
				entry := p
				if i > 0 {
					entry = Entry{p.Name + "#" + s.anchor, s.title}
				}
				switch {
				case hasAll(s.title, wanted):
					inHeading = append(inHeading, entry)
				case hasAll(s.text, wanted):
					inText = append(inText, entry)
				}
			}
		}
	}
	return append(inHeading, inText...)
}

// hasAll reports whether each wanted word begins a word of a text. So "auth" finds "authentication".
func hasAll(text string, wanted []string) bool {
	have := wordsOf(text)
	for _, w := range wanted {
		if !slices.ContainsFunc(have, func(h string) bool { return strings.HasPrefix(h, w) }) {
			return false
		}
	}
	return true
}

// wordsOf returns the words of a text in lower case.
func wordsOf(text string) []string {
	return strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

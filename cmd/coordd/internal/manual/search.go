package manual

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// mostResults limits the list that Search returns, so that it fits on a screen.
const mostResults = 12

// mostWords limits the words for Closest, which rates each section once for each word.
const mostWords = 10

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
		for _, m := range link.FindAllStringSubmatch(pages, -1) {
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

// Search returns the pages and sections that match some words, the best first.
func Search(words []string) []Entry { return search(newQuery(words)) }

// Closest returns the pages and sections that match all words but one, the best first.
func Closest(words []string) []Entry {
	all := newQuery(words).words
	if len(all) > mostWords {
		return nil
	}
	var queries []query
	for i := range all {
		queries = append(queries, newQuery(slices.Concat(all[:i], all[i+1:])))
	}
	return search(queries...)
}

// search returns the pages and sections that match any of the queries, the best first.
func search(queries ...query) (found []Entry) {
	scores := map[Entry]int{}
	for _, g := range Contents() {
		for _, p := range g.Pages {
			text, _ := file(p.Name)
			for i, s := range parse(text).sections {
				e := p
				if i > 0 {
					e = Entry{p.Name + "#" + s.anchor, s.title}
				}
				for _, q := range queries {
					scores[e] = max(scores[e], q.score(p, s))
				}
				if scores[e] > 0 {
					found = append(found, e)
				}
			}
		}
	}
	slices.SortStableFunc(found, func(a, b Entry) int { return cmp.Compare(scores[b], scores[a]) })
	return found[:min(len(found), mostResults)]
}

var word = regexp.MustCompile(`\w+`)

// query is what a user searches for, in lower case.
type query struct {
	words  []string
	phrase string
}

func newQuery(args []string) query {
	phrase := strings.ToLower(strings.Join(args, " "))
	return query{word.FindAllString(phrase, -1), phrase}
}

// in returns how many words of the query begin a word of a text.
func (q query) in(text string) (n int) {
	have := word.FindAllString(strings.ToLower(text), -1)
	for _, w := range q.words {
		if slices.ContainsFunc(have, func(h string) bool { return strings.HasPrefix(h, w) }) {
			n++
		}
	}
	return n
}

// score rates a section of a page, with 0 if it lacks a word. A heading with all words counts most, above all a short
// one or the title of a page. Then come uses of the words as a command, and as a phrase. These count more on a page
// about the subject, and in the list of errors.
func (q query) score(p Entry, s section) int {
	if len(q.words) == 0 || q.in(s.text) < len(q.words) || p.Name == "changelog" {
		return 0
	}
	if q.in(s.title) == len(q.words) {
		return 10000 - 1000*min(s.level, 2) - len(s.title)
	}
	text := strings.ToLower(strings.Join(strings.Fields(s.text), " "))
	phrases, commands := strings.Count(text, q.phrase), strings.Count(text, "coordd "+q.phrase)
	score := 1 + 3*q.in(s.title) + 5*min(phrases, 2) + 10*min(commands, 3)
	if q.in(p.Title) > 0 || p.Name == "troubleshooting" && phrases > 0 {
		score *= 3
	}
	return score
}

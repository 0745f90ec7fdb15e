package manual

import (
	"cmp"
	"slices"
	"strings"
	"sync"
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

// Search returns the pages and sections that match some words or their synonyms, the best first.
func Search(words []string) []Entry {
	return search(newQuery(strings.Join(words, " ")).variants())
}

// Closest returns the pages and sections that match all words but one, the best first.
func Closest(words []string) []Entry {
	all := word.FindAllString(strings.Join(words, " "), -1)
	if len(all) > mostWords {
		return nil
	}
	var queries []query
	for i := range all {
		others := slices.Concat(all[:i], all[i+1:])
		queries = append(queries, newQuery(strings.Join(others, " ")).variants()...)
	}
	return search(queries)
}

// search returns the pages and sections that match any of the queries, the best first.
func search(queries []query) (found []Entry) {
	scores := map[Entry]int{}
	for _, c := range candidates() {
		for _, q := range queries {
			scores[c.entry] = max(scores[c.entry], c.score(q))
		}
		if scores[c.entry] > 0 {
			found = append(found, c.entry)
		}
	}
	slices.SortStableFunc(found, func(a, b Entry) int { return cmp.Compare(scores[b], scores[a]) })
	return found[:min(len(found), mostResults)]
}

// candidate is a section that a search can find.
type candidate struct {
	section
	entry Entry
	page  Entry
	words []string // the stems of the heading and the text
}

// candidates returns the sections of all pages but the changelog, which does not describe the present.
var candidates = sync.OnceValue(func() (all []candidate) {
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
				all = append(all, candidate{s, entry, p, stems(s.text)})
			}
		}
	}
	return all
})

// score rates a section, with 0 if it lacks a word. A heading with all words counts most, above all a short one or the
// title of a page. Then come uses of the words as a command, and as a phrase. These count more on a page about the
// subject, and in the list of errors.
func (c candidate) score(q query) int {
	if len(q.words) == 0 || q.in(c.words) < len(q.words) {
		return 0
	}
	inTitle := q.in(stems(c.title))
	if inTitle == len(q.words) {
		return 10000 - 1000*min(c.level, 2) - len(c.title)
	}
	text := strings.ToLower(strings.Join(strings.Fields(c.text), " "))
	phrases := strings.Count(text, q.phrase)
	commands := strings.Count(text, "coordd "+q.phrase)
	score := 1 + 3*inTitle + 5*min(phrases, 2) + 10*min(commands, 3)
	if q.in(stems(c.page.Title)) > 0 || c.page.Name == "troubleshooting" && phrases > 0 {
		score *= 3
	}
	return score
}

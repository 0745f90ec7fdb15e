package manual

import (
	"regexp"
	"slices"
	"strings"
)

// mostVariants limits the queries that synonyms make of one search, since each synonym can double their number.
const mostVariants = 32

// shortestPrefix is the length from which a word also matches longer words: "auth" finds "authentication", but "mac"
// does not find "machine".
const shortestPrefix = 4

var word = regexp.MustCompile(`\w+`)

// fillers are the words of a question that say nothing about its subject.
var fillers = strings.Fields("a an are can do does how i is my of on the to what why")

// query is what a user searches for, in lower case.
type query struct {
	words  []string // the stems, without fillers
	phrase string
}

func newQuery(text string) query {
	phrase := strings.ToLower(text)
	return query{stems(phrase), phrase}
}

// stems returns the stem of each word in a text, except for fillers.
func stems(text string) (all []string) {
	for _, w := range word.FindAllString(strings.ToLower(text), -1) {
		if !slices.Contains(fillers, w) {
			all = append(all, stem(w))
		}
	}
	return all
}

// stem removes a regular ending, so that "change", "changes", "changed" and "changing" are equal.
func stem(w string) string {
	if strings.HasSuffix(w, "ss") {
		return w
	}
	for _, ending := range []string{"ings", "ing", "ed", "es", "s", "e"} {
		rest, found := strings.CutSuffix(w, ending)
		shortest := 3
		if ending == "e" || ending == "es" {
			// Otherwise "case" would equal "CAS".
			shortest = 4
		}
		if found && len(rest) >= shortest {
			return rest
		}
	}
	return w
}

// variants returns the query, followed by its forms with the manual's terms in place of synonyms.
func (q query) variants() []query {
	all := []query{q}
	for _, s := range synonyms {
		for _, typed := range s.typed {
			for _, v := range all {
				replaced, found := v.replace(typed, s.term)
				if found && len(all) < mostVariants {
					all = append(all, replaced)
				}
			}
		}
	}
	return all
}

// replace returns the query with a term in place of some consecutive words, and reports whether it has these words.
func (q query) replace(typed, term string) (replaced query, found bool) {
	old := stems(typed)
	for i := 0; i+len(old) <= len(q.words); i++ {
		end := i + len(old)
		if slices.Equal(q.words[i:end], old) {
			words := slices.Concat(q.words[:i], stems(term), q.words[end:])
			return query{words, strings.Replace(q.phrase, typed, term, 1)}, true
		}
	}
	return q, false
}

// in returns how many words of the query are among the stems of a text.
func (q query) in(text []string) (n int) {
	for _, w := range q.words {
		matches := func(have string) bool {
			return have == w || len(w) >= shortestPrefix && strings.HasPrefix(have, w)
		}
		if slices.ContainsFunc(text, matches) {
			n++
		}
	}
	return n
}

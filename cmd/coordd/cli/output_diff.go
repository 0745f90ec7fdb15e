package cli

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"

	"github.com/coordd/coordd/pkg/keytext"
)

// Limits of a difference.
const (
	maxLines     = 40  // lines in all
	maxRun       = 15  // consecutive lines that are removed, or added
	contextLines = 2   // unchanged lines around a change
	maxWidth     = 160 // bytes of a line
	contextBytes = 40  // unchanged bytes before the first difference in a line that is cut
)

// ValueLines returns the lines of a value, each after a mark and a space. Long values are cut.
func ValueLines(mark string, value []byte) []string {
	if len(value) == 0 {
		return nil
	}
	text := strings.TrimSuffix(string(value), "\n")
	total := strings.Count(text, "\n") + 1
	var out []string
	for line := range strings.SplitSeq(text, "\n") {
		if len(out) == maxRun {
			return append(out, omitted(mark, total-maxRun))
		}
		out = append(out, mark+" "+excerpt(line, 0))
	}
	return out
}

// diffLines returns the lines in which two values differ, with some unchanged lines around them. Removed
// lines begin with "-", and added ones with "+". Long differences are cut. Of a long line, the part
// around the first difference remains. The result is empty if the values are equal.
func diffLines(before, after []byte) []string {
	a, b := string(before), string(after)
	// Each line needs an end. If only one value has a final line break, it appears as an empty line.
	if !strings.HasSuffix(a, "\n") || !strings.HasSuffix(b, "\n") {
		a, b = a+"\n", b+"\n"
	}
	diff, err := udiff.ToUnifiedDiff("", "", a, udiff.Lines(a, b), contextLines)
	if err != nil { // the library has refused its own edits
		return append(ValueLines("-", before), ValueLines("+", after)...)
	}
	var out []string
	for _, h := range diff.Hunks {
		if h.FromLine > 1 {
			out = append(out, fmt.Sprintf("@ line %d", h.FromLine))
		}
		for rest := h.Lines; len(rest) > 0; {
			if len(out) >= maxLines {
				return append(out, "... more differences")
			}
			var same, removed, added []udiff.Line
			same, rest = cutRun(rest, udiff.Equal)
			removed, rest = cutRun(rest, udiff.Delete)
			added, rest = cutRun(rest, udiff.Insert)
			out = appendRun(out, " ", same, nil)
			out = appendRun(out, "-", removed, added)
			out = appendRun(out, "+", added, removed)
		}
	}
	return out
}

// cutRun splits lines after the leading ones of a kind.
func cutRun(lines []udiff.Line, kind udiff.OpKind) (run, rest []udiff.Line) {
	n := 0
	for n < len(lines) && lines[n].Kind == kind {
		n++
	}
	return lines[:n], lines[n:]
}

// appendRun appends the lines of run. others are the lines that they replace, or that replace them.
func appendRun(out []string, mark string, run, others []udiff.Line) []string {
	for i, l := range run {
		if i == maxRun {
			return append(out, omitted(mark, len(run)-i))
		}
		line, common := strings.TrimSuffix(l.Content, "\n"), 0
		if i < len(others) {
			other := strings.TrimSuffix(others[i].Content, "\n")
			for max(len(line), len(other)) > maxWidth &&
				common < min(len(line), len(other)) &&
				line[common] == other[common] {
				common++
			}
		}
		out = append(out, mark+" "+excerpt(line, max(common-contextBytes, 0)))
	}
	return out
}

// omitted returns the line that stands for n others.
func omitted(mark string, n int) string { return fmt.Sprintf("%s ... (%d more lines)", mark, n) }

// excerpt returns up to maxWidth bytes of a line from an offset, escaped.
func excerpt(line string, from int) string {
	from, to := runeStart(line, from), runeStart(line, min(from+maxWidth, len(line)))
	text := keytext.Value(line[from:to])
	if from > 0 {
		text = "..." + text
	}
	if to < len(line) {
		text += fmt.Sprintf("... (%d more bytes)", len(line)-to)
	}
	return text
}

// runeStart returns the offset of the character that contains s[i], or i if s is no text there.
func runeStart(s string, i int) int {
	for at := i; at >= 0 && at > i-utf8.UTFMax && at < len(s); at-- {
		if utf8.RuneStart(s[at]) {
			return at
		}
	}
	return i
}

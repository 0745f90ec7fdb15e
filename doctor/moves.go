package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/keytext"
)

const (
	// returnTime is the longest time for which a replaced leader does not return for its priority.
	returnTime = 15 * time.Minute
	// shownMoves is the number of moves that a finding describes.
	shownMoves = 3
)

// Move is a change of the leader that the cluster has made because of a symptom.
type Move struct {
	From     string `json:"from"`
	To       string `json:"to"`
	Age      int64  `json:"age_seconds"`
	Cause    string `json:"cause"`    // the kind of the symptom, such as slow_disk
	Evidence string `json:"evidence"` // a clause
}

// String returns the time, the members and the evidence.
func (m Move) String() string {
	return fmt.Sprintf("%s ago from %s to %s, because %s", Span(time.Duration(max(m.Age, 2))*time.Second), m.From, m.To, m.Evidence)
}

// move is a Move with its members.
type move struct {
	Move
	cause symptom
	term  uint64
}

func (m move) sentence() string { return fmt.Sprintf("The cluster moved the leadership %v.", m.Move) }

// moves returns those that any voter remembers, the latest first.
func (c *cluster) moves() (all []move) {
	for _, by := range c.members {
		for _, m := range by.fitness().GetMoves() {
			cause, ok := c.resolve(m.Cause)
			if to := c.byID(m.To); ok && to != nil && !slices.ContainsFunc(all, func(o move) bool { return o.term == m.Term }) {
				all = append(all, move{Move{
					From:     keytext.Printable(cause.at.name),
					To:       keytext.Printable(to.name),
					Age:      m.AgeMs / 1000,
					Cause:    strings.ToLower(cause.Kind.String()),
					Evidence: keytext.Printable(cause.evidence()),
				}, cause, m.Term})
			}
		}
	}
	slices.SortFunc(all, func(a, b move) int { return cmp.Compare(b.term, a.term) })
	return all
}

// moved returns a sentence about the last move that one of some members has caused, or "".
func (c *cluster) moved(by ...*member) string {
	for _, m := range c.moves() {
		if slices.ContainsFunc(by, m.cause.touches) && m.cause.at != c.leader {
			return m.sentence()
		}
	}
	return ""
}

// replaced reports whether m may still have to wait after a move away from it.
func (c *cluster) replaced(m *member) bool {
	return slices.ContainsFunc(c.moves(), func(o move) bool { return o.cause.at == m && o.Age < int64(returnTime.Seconds()) })
}

// pastMoves reports the moves that no other finding describes. It must be the last check.
func (e *exam) pastMoves() {
	var seen []string
	var former []*member
	for _, m := range e.moves() {
		if len(seen) < shownMoves && !slices.ContainsFunc(e.findings, func(f Finding) bool { return strings.Contains(f.Means, m.sentence()) }) {
			seen, former = append(seen, m.sentence()), append(former, m.cause.members()...)
		}
	}
	if len(seen) == 0 || !e.serves() {
		return
	}
	former = e.those(func(m *member) bool { return slices.Contains(former, m) })
	e.add("leader-moved", Advice, paragraph(seen...),
		paragraph("If the cause persists, another finding reports it. This finding ends an hour after the move.", e.passedOver(former)),
		Step{Text: "If it happens again, find out what kept the machine or the network of " + names(former) + " busy at those times."})
}

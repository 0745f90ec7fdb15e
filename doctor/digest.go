package doctor

// This file shortens findings for people. JSON, metrics and exit codes use all findings as they are.

import (
	"slices"
	"strings"
)

// Digest is the short form of some findings. It names the check and the severity of each.
type Digest struct {
	// Shown has the findings that an operator should read.
	Shown []Merged
	// Folded has one finding for each check and severity that follows from the Causes, or can wait for them.
	Folded []Finding
	// Causes are names of checks in Shown.
	Causes []string
}

// Merged stands for findings that differ only in what was seen, and in their later steps.
type Merged struct {
	// Finding is the first of them.
	Finding
	// AllSeen has what was seen for each, without repetitions.
	AllSeen []string
	// Likewise names further members with the same finding, whose steps have their own names and paths.
	Likewise []string
	// Foremost is that of the check.
	Foremost bool
}

// Condense returns the digest of some findings, in their order.
func Condense(findings []Finding) (d Digest) {
	for _, f := range findings {
		if i := slices.IndexFunc(findings, f.foldsInto); i >= 0 {
			if !slices.ContainsFunc(d.Folded, f.sameKind) {
				d.Folded = append(d.Folded, f)
			}
			if !slices.Contains(d.Causes, findings[i].Check) {
				d.Causes = append(d.Causes, findings[i].Check)
			}
			continue
		}
		switch i := slices.IndexFunc(d.Shown, func(m Merged) bool { return f.mergesWith(m.Finding) }); {
		case i < 0:
			d.Shown = append(d.Shown, Merged{Finding: f, AllSeen: []string{f.Seen}, Foremost: declared(f.Check).Foremost})
		case f.sameFate(d.Shown[i].Finding):
			d.Shown[i].Likewise = append(d.Shown[i].Likewise, f.member)
		case !slices.Contains(d.Shown[i].AllSeen, f.Seen):
			d.Shown[i].AllSeen = append(d.Shown[i].AllSeen, f.Seen)
		}
	}
	return d
}

// foldsInto reports whether f follows from another finding, or can wait for it.
func (f Finding) foldsInto(other Finding) bool {
	follows := slices.Contains(strings.Fields(declared(f.Check).Follows), other.Check)
	cautions := declared(f.Check).Cautions && f.Severity != Advice
	return follows || declared(other.Check).Foremost && !f.degrades() && !cautions
}

func (f Finding) sameKind(other Finding) bool {
	return f.Check == other.Check && f.Severity == other.Severity
}

func (f Finding) sameFate(other Finding) bool { return f.fate != "" && f.fate == other.fate }

// mergesWith reports whether two findings mean the same, and have the same next step, if only for different members.
func (f Finding) mergesWith(other Finding) bool {
	sameStep := f.sameFate(other) || slices.Equal(first(f.Next), first(other.Next))
	return f.sameKind(other) && f.Means == other.Means && sameStep
}

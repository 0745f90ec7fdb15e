package rebuild

// This file has the refusals that --force overrides.

import (
	"github.com/coordd/coordd/internal/base/keytext"
)

// objection is a reason to refuse that depends on something that only the operator knows.
type objection struct {
	guard Guard
	// reason is what was found, and advice is the safe next step.
	reason, advice string
	// unless is the condition under which --force is right. It follows the word "if".
	unless string
}

// refuseAll returns one refusal that names all objections, since --force overrides all of them. It returns nil if there
// are none.
func refuseAll(objections []objection) error {
	if len(objections) == 0 {
		return nil
	}
	first := objections[0]
	if len(objections) == 1 {
		return refuse(first.guard, "%s: %s.\nOnly if %s, add --force", first.reason, first.advice, first.unless)
	}
	var reasons, conditions string
	for i, o := range objections {
		reasons += keytext.Sprintf("\n  %d. %s: %s", i+1, o.reason, o.advice)
		conditions += keytext.Sprintf("\n  %d. %s", i+1, o.unless)
	}
	return refuse(first.guard, "there are %d reasons not to go on:%s\nAdd --force only if ALL of this is true:%s",
		len(objections), keytext.Layout(reasons), keytext.Layout(conditions))
}

package applyloop

import "github.com/coordd/coordd/apply/outcome"

// Outcomes describes the table with the outcomes of writes.
func (s *State) Outcomes() outcome.Stats { return s.machine.Load().Outcomes.Stats() }

package doctor

import (
	"cmp"
	"fmt"
)

// crowding reports members that have lacked room for the connections of clients.
func (e *exam) crowding() {
	for _, m := range e.members {
		c := m.Report.GetCrowding()
		if c == nil {
			continue
		}
		e.add("connections-near-limit", Urgent,
			fmt.Sprintf("%s was near its limit of %d open files %s ago. Of %d connections, %s had the most: %d.",
				m.name, c.FileLimit, Span(millis(c.AgeMs)), c.Total, cmp.Or(c.Client, "one client"), c.Connections),
			"The member closes idle connections to make room, first those of that client. It refuses watches, keep-alives and locks on the last ones.",
			Step{Text: "Make that client reuse or close its connections (docs/guarantees.md#connections)."},
			e.restart([]*member{m}, "with a higher LimitNOFILE if the clients need so many"))
	}
}

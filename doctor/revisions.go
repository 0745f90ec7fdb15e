package doctor

import (
	"fmt"
	"strings"
)

// clientsAhead reports clients whose revisions are far ahead of those of the cluster.
func (e *exam) clientsAhead() {
	var seen []string
	severity := Advice // a refused request is an error that its client sees
	for _, m := range e.members {
		a := m.Report.GetClientsAhead()
		if a == nil {
			continue
		}
		text := fmt.Sprintf("A client asked %s for revision %d, and the cluster was only at %d", m.name, a.ClientRevision, a.Revision)
		if a.Watchers > 0 {
			severity, text = Urgent, text+fmt.Sprintf(". Watchers that wait there for such a revision: %d.", a.Watchers)
		} else {
			text += fmt.Sprintf(", %s ago.", Span(millis(a.AgeMs)))
		}
		seen = append(seen, text)
	}
	if len(seen) == 0 {
		return
	}
	e.add("clients-ahead", severity, strings.Join(seen, " "),
		"The likely cause is that old data directories were put back after a restore, so the revision has fallen. "+
			"Watchers with such a revision get neither events nor an error, and new fencing tokens are lower than earlier ones.",
		Step{Text: "If directories were put back, keep all of them, and undo the restore with `coordd rebuild`, which raises " +
			"the revision (docs/recovery.md#undo-a-restore)." +
			e.ifContainers("In a container, `coordd rebuild --dry-run --undo --from-pid 1` prints the order for that.")},
		Step{Text: "Otherwise the clients have their revisions from another cluster, or from a typing error. Check their endpoints, and restart them so that they read again."})
}

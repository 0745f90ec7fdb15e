package advice

// This file has the steps for a member in a container, which nobody can stop in order to run a command beside it. An
// order takes the place of the stop, because a member that waits under one holds no lock. See package order.

import "fmt"

// Container has the orders for a member in a container. An order is empty if the member cannot follow it.
type Container struct {
	// Leave makes the members of its cluster rejoin another one, and LeaveOther does that for the other cluster.
	Leave, LeaveOther string
	// Hold makes the members of both clusters wait until one of them has been rebuilt.
	Hold string
	// Pause makes the members of its cluster wait, and lets the other cluster serve on.
	Pause string
}

// Sentences about containers.
const (
	// AsOrder says how to give an order.
	AsOrder = "as the Helm chart's value `rebuild` (docs/helm.md#recover-or-restore-the-cluster), " +
		"or as COORDD_REBUILD (docs/recovery.md#rebuild-at-the-start)"
	// EmptyVolume replaces a rejoin for which there is no order.
	EmptyVolume = "an empty volume (docs/helm.md#replace-a-lost-volume), and keep the old one, " +
		"which may have the only copy of some writes"
	// WithoutOrder replaces a rebuild for which there is no order.
	WithoutOrder = "follow docs/helm.md#recover-or-restore-the-cluster. " +
		"Without the Helm chart, see `coordd rebuild --help`."
)

// RejoinStep returns the step that makes some members rejoin. It continues the sentence in text. command is the
// rejoin in the container.
func (c Container) RejoinStep(text, members, command string) Step {
	if c.Leave == "" {
		return Step{Text: fmt.Sprintf("%s give %s %s.", text, members, EmptyVolume)}
	}
	return Step{
		fmt.Sprintf("%s restart %s with the order `%s`, %s. A member with that order joins the other cluster, and "+
			"keeps its old files. If it waits instead, as when only they may have some writes, run this in its container:",
			text, members, c.Leave, AsOrder),
		command,
	}
}

// rebuildStep returns the step that rebuilds in the container of a member. It continues the sentence in text. remark
// has further sentences without a final stop.
func (c Container) rebuildStep(text, member, remark, command string) Step {
	if c.Hold == "" {
		return Step{Text: text + " " + WithoutOrder}
	}
	return Step{
		fmt.Sprintf("%s restart ALL members with the order `%s`, %s. They then wait. Run this in the container of %s. "+
			"It shows its plan and asks, and afterwards the other members rejoin, or say why they wait. %s:",
			text, c.Hold, AsOrder, member, remark),
		command,
	}
}

// stopOthers returns a sentence that says how to stop the other cluster, with a space before it, or "".
func (c Conflict) stopOthers() string {
	if c.Container == nil || c.Container.LeaveOther == "" {
		return ""
	}
	return fmt.Sprintf(" To stop the other cluster, restart its members with the order `%s`, %s. "+
		"They rejoin when this one serves, or say why they wait.", c.Container.LeaveOther, AsOrder)
}

// othersRejoin returns the step after which the members of the other cluster belong to this one, unless an order
// does that.
func (c Conflict) othersRejoin() []Step {
	switch {
	case c.Container == nil:
		return []Step{rejoinOthers}
	case c.Container.LeaveOther == "":
		return []Step{{Text: "Give each other member " + EmptyVolume + "."}}
	}
	return nil
}

// rejoinLosers is [RejoinLosers] for the member.
func (c Conflict) rejoinLosers() string {
	switch {
	case c.Container == nil:
		return RejoinLosers
	case c.Container.Leave == "" || c.Container.LeaveOther == "":
		return "Give each member of the other " + EmptyVolume + "."
	}
	return RejoinLosersBy(fmt.Sprintf("`%s` to give up the cluster of %s, or `%s` to keep it",
		c.Container.Leave, c.Name, c.Container.LeaveOther))
}

// RejoinLosersBy is [RejoinLosers] for containers. orders says which order gives up which cluster.
func RejoinLosersBy(orders string) string {
	return "Restart all members of the other with an order, " + AsOrder + ": " + orders + ". They keep their old " +
		"files, and wait if only these have some writes. `coordd rejoin --force --from-pid 1` in the container gives " +
		"those up (docs/recovery.md#split-brain). " + CopyBack
}

// stop returns a clause that makes the member release its files.
func (c Conflict) stop() string {
	if c.Container == nil || c.Container.Pause == "" {
		return "stop " + c.Name
	}
	return fmt.Sprintf("make %s wait, by restarting it with the order `%s`, %s", c.Name, c.Container.Pause, AsOrder)
}

// whenStopped returns the condition under which a command can read the member's files.
func (c Conflict) whenStopped() string {
	if c.Container == nil || c.Container.Pause == "" {
		return "When " + c.Name + " is stopped"
	}
	return "If you " + c.stop()
}

// raiseRevisions is [RaiseRevisions] for the member.
func (c Conflict) raiseRevisions() string {
	if c.Container == nil || c.Container.Hold == "" {
		return RaiseRevisions
	}
	return RaiseRevisionsBy(c.Container.Hold)
}

// RaiseRevisionsBy is [RaiseRevisions] for containers. The order holds the members of all clusters.
func RaiseRevisionsBy(order string) string {
	return RaiseRevisions + " In containers, the order `" + order + "` stops both, and the command takes --from-pid 1."
}

package datadir

import (
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/apply"
)

// Lowering describes what the choice of a clock does to the format level. By default, the level falls to the
// lowest one that has the clock, so that earlier releases can open the data. That removes all quotas.
type Lowering struct {
	// KeepLevel keeps the level, with the quotas and all other state that needs it.
	KeepLevel bool
	// Removed, if it is set, is called with each removed quota, in the order of their prefixes.
	Removed func(*coorddpb.Quota)
}

// setClock selects the clock in the first data of the member.
func (n New) setClock(data *apply.Machine) error {
	switch {
	case n.Clock == "", n.Lowering.KeepLevel && !n.Successor: // only a successor uses its clock
		return nil
	case n.Lowering.KeepLevel:
		return data.SetClockKeepingLevel(n.Clock)
	}
	quotas := data.Quotas.List()
	if err := data.SetClock(n.Clock); err != nil || n.Lowering.Removed == nil {
		return err
	}
	for _, q := range quotas {
		n.Lowering.Removed(q.Quota)
	}
	return nil
}

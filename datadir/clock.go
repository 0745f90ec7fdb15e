package datadir

import (
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/apply"
)

// Lowering describes what the choice of a clock does to the format level. By default, the level falls to the
// lowest one that has the clock, so that earlier releases can open the data. That removes all quotas,
// the isolation of leases, and the generations of credentials.
type Lowering struct {
	// KeepLevel keeps the level, with the quotas and all other state that needs it.
	KeepLevel bool
	// Removed, if it is set, is called with each removed quota, in the order of their prefixes.
	Removed func(*coorddpb.Quota)
	// Shared, if it is set, is called with each user whose leases were isolated, and with their limit.
	Shared func(user string, maxLeases int64)
	// Revoked, if it is set, is called with each user whose credentials are no longer valid.
	Revoked func(user string)
}

// setClock selects the clock in the first data of the member.
func (n New) setClock(data *apply.Machine) error {
	switch {
	case n.Clock == "", n.Lowering.KeepLevel && !n.Successor: // only a successor uses its clock
		return nil
	case n.Lowering.KeepLevel:
		return data.SetClockKeepingLevel(n.Clock)
	}
	quotas, users := data.Quotas.List(), data.Auth.Current()
	if err := data.SetClock(n.Clock); err != nil {
		return err
	}
	for _, q := range quotas {
		if n.Lowering.Removed != nil {
			n.Lowering.Removed(q.Quota)
		}
	}
	for _, name := range users.Users() {
		if limit := users.MaxLeases(name); limit != 0 && n.Lowering.Shared != nil {
			n.Lowering.Shared(name, limit)
		}
		if users.User(name).Generation != "" && n.Lowering.Revoked != nil {
			n.Lowering.Revoked(name)
		}
	}
	return nil
}

package secret

import (
	"cmp"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

// Times in this file are in milliseconds.
const (
	minute = int64(time.Minute / time.Millisecond)
	hour   = 60 * minute
	day    = 24 * hour
	// connected is the idle time up to which a certificate counts as connected.
	connected = minute / 6
)

// ID identifies credentials on all members.
type ID struct {
	User, Secret   string
	Issued, Expiry int64 // Unix times in milliseconds, like all times of a Use
}

// Use is what is known about the connections with one certificate. An attempt with expired credentials counts, too.
type Use struct {
	ID
	Generation          string
	First, Opened, Last int64 // Opened is the start of the newest connection
	Pause               int64 // the longest time between two uses
	// Refusal is the reason for a refusal, whose time is Last.
	Refusal string `json:",omitempty"`

	// The fields below are conclusions.

	// Idle is the time since Last, and Left is the time until Expiry.
	Idle, Left time.Duration `json:"-"`
	Member     uint64        `json:"-"` // where it was used last
	Renewed    bool          `json:"-"` // it is not connected, and its user has connected with a newer one
	Replaced   bool          `json:"-"` // probably no program has it any more
}

// Due reports whether a program needs new credentials: these end within 30 days and within a quarter of their
// lifetime, or have just ended. They do not count if they were idle for so long that their program seems gone.
func (u Use) Due() bool {
	quarter, idle, left := (u.Expiry-u.Issued)/4, u.Idle.Milliseconds(), u.Left.Milliseconds()
	gone := idle > max(quarter, minute) || min(idle, -left) > 7*day
	return !u.Replaced && !gone && left < min(quarter, 30*day)
}

// Connected reports whether a program has a connection with the certificate, or has just tried to open one.
func (u Use) Connected() bool { return u.Idle.Milliseconds() <= connected }

// judge sets the conclusions, and sorts the uses by user and expiry.
func judge(all []Use, now int64) []Use {
	slices.SortFunc(all, func(a, b Use) int { // newest first
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(b.Issued, a.Issued), cmp.Compare(b.First, a.First))
	})
	last, newer := map[string]int64{}, map[string]int64{} // by user: any last use, and the first of a newer certificate
	// Times after now are from a clock that has been corrected since, so they do not show the order of the uses.
	for _, u := range all {
		last[u.User] = max(last[u.User], min(u.Last, now))
	}
	for i := range all {
		u := &all[i]
		u.Idle = span(now - u.Last)
		u.Left = span(u.Expiry - now)
		since, renewed := newer[u.User]
		u.Renewed = renewed && !u.Connected()
		// A connection after the renewal is from a copy that was not replaced. Its program gets time to return.
		idleTimeout := min(max(25*hour, 2*u.Pause), max((u.Expiry-u.Issued)/8, connected))
		u.Replaced = u.Renewed && u.Opened <= since || last[u.User]-u.Last > idleTimeout
		if u.First <= now && (!renewed || u.First < since) {
			newer[u.User] = u.First
		}
	}
	slices.SortStableFunc(all, func(a, b Use) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Expiry, b.Expiry))
	})
	return all
}

func span(ms int64) time.Duration {
	const limit = 100 * 365 * day // a Duration ends at 292 years
	return time.Duration(min(max(ms, -limit), limit)) * time.Millisecond
}

// Report returns the use for the report of a member.
func (u Use) Report() *coorddpb.UsedCredentials {
	return &coorddpb.UsedCredentials{
		User:         u.User,
		Secret:       u.Secret,
		ExpiryUnixMs: u.Expiry,
		LifetimeMs:   u.Expiry - u.Issued,
		IdleMs:       u.Idle.Milliseconds(),
		UsedForMs:    u.Last - u.First,
		OpenForMs:    u.Last - u.Opened,
		PauseMs:      u.Pause,
		Refusal:      u.Refusal,
	}
}

// Reported combines the reports of members. It returns each certificate once, by user and expiry. Times are those
// of the clock that is most ahead.
func Reported(members []*coorddpb.MemberDescription) (used, refused []Use) {
	used, refused = combineReports(members)
	return used, slices.DeleteFunc(refused, func(u Use) bool { return u.Refusal == secretRemoved })
}

// secretRemoved marks the results of [Gate.LockedOut] among the refusals in a report.
const secretRemoved = "their secret was removed"

// ReportedLockedOut returns the certificates of removed secrets whose users have connected with no other one.
func ReportedLockedOut(members []*coorddpb.MemberDescription) []Use {
	used, refused := combineReports(members)
	return slices.DeleteFunc(refused, func(old Use) bool {
		return old.Refusal != secretRemoved || slices.ContainsFunc(used, func(u Use) bool { return u.User == old.User })
	})
}

func combineReports(members []*coorddpb.MemberDescription) (used, refused []Use) {
	var now int64
	for _, m := range members {
		now = max(now, m.Report.GetUnixMs())
	}
	// A real refusal of a certificate stays apart from the note that its secret was removed.
	type key struct {
		ID
		lockedOut bool
	}
	combine := func(list func(*coorddpb.Setup) []*coorddpb.UsedCredentials) (all []Use) {
		index := map[key]int{}
		for _, m := range members {
			for _, r := range list(m.Report.GetSetup()) {
				last := now - r.IdleMs
				u := Use{
					ID:      ID{r.User, r.Secret, r.ExpiryUnixMs - r.LifetimeMs, r.ExpiryUnixMs},
					Member:  m.Member.GetID(),
					First:   last - r.UsedForMs,
					Opened:  last - r.OpenForMs,
					Last:    last,
					Pause:   r.PauseMs,
					Refusal: r.Refusal,
				}
				k := key{u.ID, u.Refusal == secretRemoved}
				i, known := index[k]
				if !known {
					index[k], all = len(all), append(all, u)
					continue
				}
				if u.Last > all[i].Last {
					u, all[i] = all[i], u
				}
				all[i].First = min(all[i].First, u.First)
				all[i].Opened = max(all[i].Opened, u.Opened)
				all[i].Pause = max(all[i].Pause, u.Pause)
			}
		}
		return judge(all, now)
	}
	return combine((*coorddpb.Setup).GetCredentials), combine((*coorddpb.Setup).GetRefusedCredentials)
}

package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Kind is a kind of fault.
type Kind string

// The kinds of faults: first those of processes and disks, then those of links.
const (
	Kill      Kind = "kill"       // SIGKILL; the member is started again at the end
	KillAll   Kind = "kill-all"   // SIGKILL of all members at once
	Restart   Kind = "restart"    // SIGTERM; the member is started again at the end
	Pause     Kind = "pause"      // SIGSTOP for less than the TTL of leases
	PauseLong Kind = "pause-long" // SIGSTOP for more than the TTL of leases
	// SlowDisk delays each fsync. It is replaced by Stutter if that is not possible.
	SlowDisk Kind = "slow-disk"
	// Stutter alternates SIGSTOP and SIGCONT quickly, so all of the member is slow.
	Stutter Kind = "stutter"
	// SyncFails makes fsyncs fail until one of the WAL or the data file has. Then the member must end by
	// itself. It is started again at the end.
	SyncFails Kind = "sync-fails"
	// FullDisk leaves no space. The member may stop serving, and must continue by itself at the end.
	FullDisk Kind = "full-disk"

	Isolate   Kind = "isolate"    // a member and all others cannot reach each other
	Mute      Kind = "mute"       // a member can receive, but not send
	Deaf      Kind = "deaf"       // a member can send, but not receive
	CutLink   Kind = "cut-link"   // two members cannot reach each other
	SlowLinks Kind = "slow-links" // all links of a member have a delay and pass small pieces only
	CutClient Kind = "cut-client" // some clients cannot reach any member for longer than the TTL of leases
)

// Fault is one fault. It begins at At and lasts for For.
type Fault struct {
	At, For time.Duration
	Kind    Kind
	Leader  bool          // the first victim is the leader, if there is one
	Victims []int         // indexes of members, or of groups of clients for CutClient
	By      time.Duration // delay of SlowDisk and SlowLinks
	Break   bool          // break cut connections at the end instead of continuing them
}

// String returns the fault as one line.
func (f Fault) String() string {
	s := fmt.Sprintf("%9.3fs +%.3fs %-11s %v", f.At.Seconds(), f.For.Seconds(), f.Kind, f.Victims)
	if f.Leader {
		s += " leader first"
	}
	if f.By > 0 {
		s += fmt.Sprintf(" by %v", f.By)
	}
	if f.Break {
		s += " breaks"
	}
	return s
}

// Shape contains the parameters of a plan.
type Shape struct {
	Members int
	Groups  int           // number of groups of clients that are cut off together
	Length  time.Duration // length of the run
	TTL     time.Duration // longest TTL of leases
	Full    int           // index of the member whose disk can be full, or -1
	Slow    bool          // disks can be slow and fail
}

// Plan contains the faults of a run, each list in order of time.
type Plan struct{ Processes, Links []Fault }

// Each period ends with a time without faults, in which leases must expire on time.
const (
	period    = time.Minute
	faultFree = 12 * time.Second
)

// Draw draws a plan. The same seed and shape result in the same plan.
func Draw(seed uint64, s Shape) Plan {
	p := Plan{
		Processes: lane(rand.New(rand.NewPCG(seed, 1)), s, processFault),
		Links:     lane(rand.New(rand.NewPCG(seed, 2)), s, linkFault),
	}
	return p
}

func lane(r *rand.Rand, s Shape, draw func(*rand.Rand, Shape) Fault) []Fault {
	var all []Fault
	at := time.Second
	for {
		f := draw(r, s)
		at += time.Duration(300+r.IntN(2500)) * time.Millisecond
		if (at+f.For)%period > period-faultFree || at/period != (at+f.For)/period {
			at = (at/period + 1) * period
		}
		f.At = at
		if at += f.For; at > s.Length {
			return all
		}
		all = append(all, f)
	}
}

func processFault(r *rand.Rand, s Shape) Fault {
	f := Fault{Victims: r.Perm(s.Members)[:1], Leader: r.IntN(3) != 0}
	kinds := []Kind{Kill, Kill, Kill, Kill, KillAll, Restart, Pause, Pause, Pause, PauseLong, PauseLong, SlowDisk, SlowDisk, SyncFails, FullDisk}
	f.Kind = kinds[r.IntN(len(kinds))]
	if f.Kind == FullDisk && s.Full < 0 || f.Kind == SyncFails && !s.Slow {
		f.Kind = Kill
	}
	if f.Kind == SlowDisk && !s.Slow {
		f.Kind = Stutter
	}
	f.For = time.Duration(100+r.IntN(2400)) * time.Millisecond
	switch f.Kind {
	case Kill, Pause:
		if r.IntN(5) == 0 { // the majority
			f.Victims = r.Perm(s.Members)[:s.Members/2+1]
		}
	case KillAll:
		f.Victims = r.Perm(s.Members)
	case PauseLong:
		f.For = s.TTL + time.Duration(1000+r.IntN(3000))*time.Millisecond
	case SlowDisk:
		f.By, f.For = time.Duration(20+r.IntN(400))*time.Millisecond, f.For*2
		if r.IntN(3) == 0 { // all disks, as if they shared their storage
			f.Victims = r.Perm(s.Members)
		}
	case SyncFails:
		f.For += time.Second
	case FullDisk:
		f.Victims, f.Leader = []int{s.Full}, false
		f.For += 3 * time.Second
	}
	return f
}

func linkFault(r *rand.Rand, s Shape) Fault {
	f := Fault{Victims: r.Perm(s.Members)[:2], Leader: r.IntN(3) != 0, Break: r.IntN(2) == 0}
	kinds := []Kind{Isolate, Isolate, Mute, Mute, Deaf, Deaf, CutLink, CutLink, SlowLinks, CutClient, CutClient}
	f.Kind = kinds[r.IntN(len(kinds))]
	f.For = time.Duration(200+r.IntN(5000)) * time.Millisecond
	switch f.Kind {
	case Isolate, Mute, Deaf:
		f.Victims = f.Victims[:1]
	case SlowLinks:
		f.Victims = f.Victims[:1]
		f.By = time.Duration(5+r.IntN(150)) * time.Millisecond
	case CutClient:
		if s.Groups == 0 {
			f.Kind = CutLink
			break
		}
		f.Victims, f.Leader = r.Perm(s.Groups)[:1+r.IntN((s.Groups+1)/2)], false
		f.For = s.TTL + time.Duration(500+r.IntN(2500))*time.Millisecond
	}
	return f
}

// Sparing returns a plan in which no fault ends the process of the member with this index.
func (p Plan) Sparing(member int) Plan {
	spared := Plan{Links: p.Links}
	for _, f := range p.Processes {
		switch f.Kind {
		case Kill, KillAll, Restart, SyncFails:
			f.Leader = false
			f.Victims = slices.DeleteFunc(slices.Clone(f.Victims), func(victim int) bool { return victim == member })
		}
		if len(f.Victims) > 0 {
			spared.Processes = append(spared.Processes, f)
		}
	}
	return spared
}

// String returns the faults in order of time, one per line.
func (p Plan) String() string {
	all := slices.Concat(p.Processes, p.Links)
	slices.SortStableFunc(all, func(a, b Fault) int { return int(a.At - b.At) })
	var b strings.Builder
	for _, f := range all {
		fmt.Fprintln(&b, f)
	}
	return b.String()
}

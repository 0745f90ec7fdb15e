package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
)

// State is the condition of a member at one moment. Each text is a reason for people, or "" if the fact does not hold.
// The zero value is a voter that works.
type State struct {
	Aside string // it may not belong to the real cluster
	Disk  string // a disk hangs
	// Relieved is true if a disk hangs and the others serve without this member.
	Relieved  bool
	Starting  string // it has not caught up with the cluster since its start
	Diverged  bool   // its data are wrong, and will be replaced
	Promoting bool   // it was added as a voter, and has no vote yet

	Damage   string // it has found damage in its data
	Split    string // two clusters have both served
	Slow     string // it refuses the clients of other machines, see leader.GrayDetector
	Corrupt  bool   // the whole cluster has the alarm CORRUPT
	Removed  bool   // it has applied its own removal, and stops soon
	NoLeader bool
	// Contact describes a voter's contact with its cluster.
	Contact Contact
	Learner bool
	Replica bool // it is a learner that serves
	Lagging bool // it is a replica that does not keep up with the leader

	SplitNoted    bool // Split rests only on a note in the archive, so the other cluster may be a drill or long gone
	SplitNamesake bool // Split rests only on the name and address of a member, so the other cluster may be a separate service
}

// Call is a class of calls.
type Call uint8

// The classes of calls.
const (
	Data      Call = iota // needs the right data: keys, watches, leases, locks and users
	Operation             // needs the cluster, but not the data: members and maintenance
	Inquiry               // asks for the state itself
)

// Withdrawn returns why the member takes no requests at all, not even those of its own parts, or "".
func (s State) Withdrawn() string {
	switch {
	case s.Aside != "":
		return s.Aside
	case s.Relieved:
		return s.Disk
	}
	return ""
}

// Refuses returns why the member refuses a class of calls, or "" if it admits them.
func (s State) Refuses(c Call) string {
	switch {
	case c == Inquiry:
		return ""
	case s.Withdrawn() != "":
		return s.Withdrawn()
	case s.Starting != "":
		return s.Starting
	case s.Promoting:
		return "it waits until the leader has made it a voter"
	case s.Diverged && c == Data:
		return "its data are damaged or differ from those of the majority, and are being replaced: use another member"
	}
	return ""
}

// Absent returns why the member serves no keys, or "" if it does.
func (s State) Absent() string { return s.Refuses(Data) }

// Elsewhere reports whether a client that was refused can expect more of other members. A diverged leader resigns, and
// then knows no leader for a moment.
func (s State) Elsewhere() bool { return s.Withdrawn() != "" || s.Diverged || s.Removed || !s.NoLeader }

// CutOff returns why the member refuses calls that need a leader, or "".
func (s State) CutOff() string {
	if s.Contact < CutOff {
		return ""
	}
	return s.Contact.Reason()
}

// Unfit returns the reason why all checks of health and readiness fail, whatever they exclude, or "". Wrong data
// are no such reason, since the checks report them as an alarm.
func (s State) Unfit() string { return cmp.Or(s.Refuses(Operation), s.Disk) }

// Ready reports whether the member should get requests.
func (s State) Ready() bool {
	return s.Unfit() == "" && !s.Alarmed(rpcpb.AlarmType_CORRUPT) && !s.Corrupt && !s.NoLeader &&
		(!s.Learner || s.Replica) && !s.Lagging && s.Contact < CutOff && s.Slow == ""
}

// Lag is the text for [State.Lagging].
const Lag = "this replica does not keep up with the leader"

// Alarms returns the alarms that follow from the state. Other members may not know them.
func (s State) Alarms() (types []rpcpb.AlarmType) {
	if s.Diverged || s.Damage != "" {
		types = append(types, rpcpb.AlarmType_CORRUPT)
	}
	if s.Split != "" {
		types = append(types, rpcpb.AlarmType_SPLIT)
	}
	return types
}

// Alarmed reports whether Alarms contains a type.
func (s State) Alarmed(typ rpcpb.AlarmType) bool { return slices.Contains(s.Alarms(), typ) }

// Errors returns the texts for the status of the member with the given id.
func (s State) Errors(id uint64) (texts []string) {
	if s.NoLeader {
		texts = append(texts, errs.ErrNoLeader.Error())
	}
	why := s.Absent()
	if why != "" {
		texts = append(texts, errs.NotReady+why)
	}
	if s.Disk != "" && s.Disk != why {
		texts = append(texts, s.Disk)
	}
	if s.CutOff() != "" {
		texts = append(texts, s.CutOff())
	}
	if s.Slow != "" {
		texts = append(texts, errs.NotReady+s.Slow)
	}
	if s.Lagging {
		texts = append(texts, Lag)
	}
	if s.Damage != "" {
		texts = append(texts, s.Damage)
	}
	if s.Split != "" {
		texts = append(texts, fmt.Sprintf("memberID:%d alarm:SPLIT (%s)", id, s.Split))
	}
	return texts
}

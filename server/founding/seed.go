package founding

import "fmt"

// seed is the result of Config.Seed.
type seed struct {
	name  string
	doubt string // why the member would not begin now, or ""
}

// unread is the seed of a member whose first call of Config.Seed has not returned.
var unread = seed{doubt: "reads the archive"}

// String describes what a member sees.
func (s seed) String() string {
	if s.name == "" {
		return "an empty archive"
	}
	return "the position " + s.name
}

// differs reports whether this member would not begin with a seed.
func (f *founder) differs(s seed) bool { return f.Seeded && s != f.seed }

// disagreement returns the reason why the members may not begin with the seed of this one, or "".
func (f *founder) disagreement() string {
	if f.seed.doubt != "" {
		return "it " + f.seed.doubt
	}
	problem := "" // the least one, since each new reason is logged
	for _, s := range f.sights {
		text := ""
		switch other := s.answer.Seed; {
		case other == nil || !f.differs(*other):
			continue
		case other.doubt != "":
			text = s.url + " " + other.doubt
		default:
			text = fmt.Sprintf("this member sees %v, but %s sees %v: mount the volume of the archive on all machines, "+
				"and give all members the same --backup-url", f.seed, s.url, other)
		}
		if problem == "" || text < problem {
			problem = text
		}
	}
	return problem
}

package sim

// This file has an operator who does not know the way, and takes the step that the code of each refusal stands for.

import (
	"slices"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/recovery/rebuild"
)

// maxRefusals is the number of refusals after which an operator gives up.
const maxRefusals = 6

// rebuildByRefusals repeats the command rebuild on a machine until it is done.
func (u *rebuilder) rebuildByRefusals(s *station, f rebuildFlags) {
	for range maxRefusals {
		r := u.rebuild(f, s)
		if u.failed() || r.code == "done" {
			return
		}
		if !u.follow(r, &f) {
			u.violate("the refusal %s on %s leads to no rebuild with the data of production: %v", r.code, s.name, r.err)
			return
		}
	}
	u.violate("the rebuild on %s is still refused after %d steps", s.name, maxRefusals)
}

// follow takes the next step for a refusal, which may change the flags. It reports whether there is a safe one.
func (u *rebuilder) follow(r reply, f *rebuildFlags) bool {
	switch r.code {
	case "member-runs":
		u.shutDown(r.at)
	case "cluster-serves":
		u.shutDown(u.stations...)
	case "newer-elsewhere":
		f.From = append(f.From, u.stopOthers(r.at)...)
	case "undecided", "unusable-source":
		return u.chooseAmong(r.plan.Sources, f)
	case "already-rebuilt":
		// The other cluster is lost or unwanted. The refusal then asks for two things.
		if f.Force {
			return false
		}
		u.shutDown(u.stations...)
		f.Force = true
	default:
		return false
	}
	return true
}

// chooseAmong looks at the keys of the sources that a refusal lists, and chooses the one with the most writes of
// production. It reports whether any has some.
func (u *rebuilder) chooseAmong(sources []*rebuild.Source, f *rebuildFlags) bool {
	most := 0
	consider := func(keys keySet, use string, target archive.Target) {
		if n := u.worth(keys); n > most {
			most = n
			f.Use, f.Target = use, target
		}
	}
	for _, s := range sources {
		switch {
		case s.Kind == rebuild.Snapshot && u.holds[s.Path] == nil:
			// A member has saved it.
			consider(u.keysOfFile(s.Path), s.Path, archive.Target{})
		case s.Kind != rebuild.Archive:
			consider(u.holds[s.Path], s.Path, archive.Target{})
		case s.Problem == "":
			consider(u.archivedKeys(), "archive", archive.Target{})
		default:
			for _, end := range u.timelines() {
				consider(u.keysAt(end), "", end)
			}
		}
	}
	return most > 0
}

// timelines returns the end of each cluster in the archive, as coordd backup list shows them.
func (u *rebuilder) timelines() (ends []archive.Target) {
	catalog, err := sealed(bucketLink{bucket: u.bucket}, anyKey).Load(u.stop)
	if u.must(err); err != nil {
		return nil
	}
	for _, c := range catalog.Clusters {
		ends = append(ends, archive.Target{Position: c.Windows[len(c.Windows)-1].End()})
	}
	return ends
}

// worth returns the number of acknowledged writes among the keys, or 0 if they are not those of production.
func (u *rebuilder) worth(keys keySet) int {
	if !keys[u.first.key] || keys[stagingKey] {
		return 0
	}
	return len(keys) - len(keys.without(u.acknowledged()))
}

// richest returns a machine with the most writes of production, or any voter if none has data.
func (u *rebuilder) richest() *station {
	all := u.shuffled()
	worth := func(s *station) int {
		if n := u.worth(u.holds[s.disk.Root]); n > 0 || !s.reads {
			return n
		}
		return -1
	}
	return slices.MaxFunc(all, func(a, b *station) int { return worth(a) - worth(b) })
}

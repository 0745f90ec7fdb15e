package sim

// This file runs the commands rebuild and rejoin, and checks what must hold after each of them.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/coordd/coordd/archive"
	asking "github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/recovery/rebuild"
)

// rebuildFlags is a command line of rebuild.
type rebuildFlags struct {
	rebuild.Options
	// These are set if the operator forgets the settings of the backups, the identity file, or the member's secret.
	noBackups, noIdentity, noSecret bool
}

// reply is the result of a command on one machine.
type reply struct {
	at *station
	// code is the outcome or the refusal, as the JSON output names it.
	code string
	err  error
	kept []string
	// plan is that of a rebuild.
	plan *rebuild.Plan
}

// expect reports whether a command has ended with one of the codes, and records a violation otherwise.
func (u *rebuilder) expect(r reply, codes ...string) bool {
	if !slices.Contains(codes, r.code) {
		u.violate("the command on %s must end with %v, but has ended with %s: %v", r.at.name, codes, r.code, r.err)
	}
	return !u.failed()
}

// runOn runs a command on several machines at once.
func (u *rebuilder) runOn(group []*station, line string, command func(*station) reply) []reply {
	for _, s := range group {
		u.export(s)
	}
	replies := make([]reply, len(group))
	var wg sync.WaitGroup
	for i, s := range group {
		wg.Go(func() { replies[i] = u.runAt(s, line, command) })
	}
	wg.Wait()
	for _, r := range replies {
		if r.code == "done" {
			u.adopt(r.at, r.kept)
		}
	}
	return replies
}

// runAt runs a command, and checks that it leaves the old data file in its place, or among the kept files.
func (u *rebuilder) runAt(s *station, line string, command func(*station) reply) reply {
	if u.failed() {
		return reply{at: s}
	}
	if s.runs() && s.volume == nil {
		lock, err := s.disk.Lock()
		if u.must(err); err == nil {
			defer func() { u.must(lock.Close()) }()
		}
	}
	place := s.disk
	before, _ := os.Stat(place.Data())
	r := command(s)
	r.at = s
	if refusal, ok := errors.AsType[*rebuild.Refusal](r.err); ok {
		r.code = string(refusal.Rule)
	} else if r.err != nil {
		r.code = "error"
	}
	u.timeline.add("command", "%s on %s: %s (%v)", line, s.name, r.code, r.err)
	if r.code == "done" && len(r.kept) > 0 {
		place = datadir.Dir{Root: r.kept[0]}.Source()
	}
	after, _ := os.Stat(place.Data())
	if s.volume != nil && s.running() != nil {
		// The member itself writes to these files.
		return r
	}
	if before != nil && (!os.SameFile(before, after) || !before.ModTime().Equal(after.ModTime())) {
		u.violate("%s on %s has not kept the old data file", line, s.name)
	}
	return r
}

// rebuild runs that command on the machines, and returns the reply of the first.
func (u *rebuilder) rebuild(f rebuildFlags, group ...*station) reply {
	line := fmt.Sprintf("rebuild (%d in --from, --use %q, --on %q, undo %t, force %t)",
		len(f.From), f.Use, f.On, f.Undo, f.Force)
	replies := u.runOn(group, line, func(s *station) reply {
		m := u.settingsOf(s)
		if f.noSecret {
			m.Network = withoutSecret{m.Network}
		}
		o := f.Options
		if !f.noBackups {
			o.BackupDir = u.backupDir(s.host)
		}
		if u.bucket != nil && !f.noBackups {
			o.Archive = sealed(bucketLink{bucket: u.bucket}, anyKey)
			if f.noIdentity {
				o.Archive.Decrypt = nil
			}
		}
		plan, err := rebuild.Rebuild(u.stop, m, o)
		return reply{code: string(plan.Outcome), err: err, kept: plan.Kept, plan: plan}
	})
	for _, r := range replies {
		if f.On != "" && f.On != r.at.title {
			u.expect(r, "skipped")
		}
		if r.code == "done" {
			u.checkRebuilt(r.at, f)
		}
	}
	return replies[0]
}

// visibleKeys returns the keys of all sources of a rebuild, and of the running members that it can ask.
func (u *rebuilder) visibleKeys(s *station, f rebuildFlags) keySet {
	keys := keySet{}
	maps.Copy(keys, u.holds[s.disk.Root])
	for _, d := range f.From {
		maps.Copy(keys, u.holds[d.Root])
	}
	if !f.noBackups {
		maps.Copy(keys, u.backedUpKeys(s))
	}
	for _, other := range u.stations {
		if s.reaches(other.url) != nil {
			maps.Copy(keys, other.servedKeys(false))
		}
	}
	return keys
}

// checkRebuilt checks the data of a new member. They may lack a visible write only after an explicit choice.
func (u *rebuilder) checkRebuilt(s *station, f rebuildFlags) {
	got := u.keysOfFile(s.disk.Data())
	dropped := u.visibleKeys(s, f).without(got)
	switch {
	case !got[u.first.key]:
		u.violate("the rebuild on %s has created an empty cluster", s.name)
	case got[stagingKey]:
		u.violate("the rebuild on %s has taken the data of staging", s.name)
	case len(u.owed(u.holds[f.Use].without(got))) > 0:
		u.violate("the rebuild on %s lacks writes of the chosen source: %v", s.name, u.holds[f.Use].without(got))
	case f.Target != archive.Target{}, f.Use == "snapshot", f.Use != "" && len(dropped) > 0, f.Undo:
		maps.Copy(u.excused, u.acknowledged().without(got))
	case len(u.owed(dropped)) > 0:
		u.violate("the rebuild on %s has lost visible writes without a choice: %v", s.name, u.owed(dropped))
	}
	u.holds[s.disk.Root] = got
	s.rebuilt = true
}

// rejoin runs that command on the machines. Without force, it must give up no write that the cluster of winner lacks.
// winner is nil if there is no cluster to join.
func (u *rebuilder) rejoin(winner *station, force bool, group ...*station) []reply {
	replies := u.runOn(group, fmt.Sprintf("rejoin (force %t)", force), func(s *station) reply {
		m := u.settingsOf(s)
		if winner != nil && winner.reads {
			// No voter has this address in its settings, so the operator adds --endpoints.
			m.Addresses = append(m.Addresses, asking.Address{URL: winner.url})
		}
		plan, err := rebuild.Rejoin(u.stop, m, rebuild.RejoinOptions{
			Force: force,
			Enroll: func(_ context.Context, e rebuild.Enrollment) error {
				u.enroll(s, e)
				return nil
			},
		})
		return reply{code: string(plan.Outcome), err: err, kept: plan.Kept}
	})
	for _, r := range replies {
		if r.code != "done" || winner == nil {
			continue
		}
		r.at.rebuilt = false
		dropped := u.owed(u.holds[r.at.disk.Root].without(u.awaitKeys(winner)))
		if len(dropped) > 0 && !force {
			u.violate("the rejoin on %s has given up writes without a choice: %v", r.at.name, dropped)
		}
		maps.Copy(u.excused, dropped)
	}
	return replies
}

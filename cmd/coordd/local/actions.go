package local

// This file has the requests that change members.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/coordd/coordd/pkg/keytext"
)

// act applies the action of a request, undoes it if it has a duration, and waits for the members that were started.
func (s *supervisor) act(ctx context.Context, q Request) (r Reply, err error) {
	var targets []int
	revives := q.Action == "start" || q.Action == "resume"
	for i, p := range s.members {
		needs := q.Action == "start" && !p.runs() || q.Action == "resume" && p.runs() && p.paused
		if q.Member == name(i) || q.Member == "" && needs {
			targets = append(targets, i)
		}
	}
	role, leads := "", func(m state) bool { return m.Leads }
	if q.Member == "leader" {
		states := s.eventually(func(states []state) bool { return slices.ContainsFunc(states, leads) })
		if states == nil {
			return r, errors.New("no member leads: start or resume a majority of the members, or name a member")
		}
		targets, role = []int{slices.IndexFunc(states, leads)}, ", the leader"
	} else if targets == nil && (q.Member != "" || !revives) {
		return r, fmt.Errorf("there is no member %q: name one from m1 to %s, or leader", q.Member, name(s.Size-1))
	}
	for _, i := range targets {
		r.Member = name(i) + role
		line, err := s.apply(q.Action, i, r.Member)
		if err != nil {
			return r, err
		}
		r.Text += line + "\n"
		s.say("%s\n", line)
	}
	if q.Undo != "" && targets != nil {
		if s.sleep(q.Lasts); ctx.Err() == nil {
			_, err = s.act(ctx, Request{Action: q.Undo, Member: name(targets[0])})
		}
	} else if revives {
		err = s.await(ctx, func(i int, _ state) bool { return slices.Contains(targets, i) })
	}
	r.Text = cmp.Or(r.Text, "No member needs to "+q.Action+".\n")
	return r, cmp.Or(err, ctx.Err())
}

// apply applies an action to member i. Unless it fails, it returns a line about it, which calls the member who.
func (s *supervisor) apply(action string, i int, who string) (string, error) {
	p, start, resume := s.members[i], s.command("start "+name(i)), s.command("resume "+name(i))
	switch runs := p.runs(); {
	case action == "wipe":
		return "Wiped " + who + ". To let it rejoin with an empty disk: " + start, s.wipe(i)
	case action == "start" && !runs:
		return "Started " + who + ".", s.start(i)
	case !runs:
		return "", fmt.Errorf("%s does not run: start it with %s", name(i), start)
	case action == "kill":
		p.kill()
		return "Killed " + who + ". To start it again: " + start, nil
	case action == "stop":
		return "Stopped " + who + ". To start it again: " + start, p.stop()
	case action == "start" && p.paused:
		return "", fmt.Errorf("%s is paused: resume it with %s", name(i), resume)
	case action == "start":
		return name(i) + " runs already.", nil
	case action == "pause":
		err := setPaused(p.cmd.Process, true)
		p.paused = err == nil
		return "Paused " + who + ". To resume it: " + resume, err
	case action == "resume" && !p.paused: // A signal from elsewhere may have stopped it, so it is still continued.
		return name(i) + " was not paused by this cluster, and runs.", setPaused(p.cmd.Process, false)
	case action == "resume":
		p.paused = false
		return "Resumed " + who + ".", setPaused(p.cmd.Process, false)
	}
	return "", fmt.Errorf("the running cluster cannot %s: restart it with this release", action)
}

// eventually returns states that meet a condition, now or after the time of an election. Otherwise it returns nil.
func (s *supervisor) eventually(condition func([]state) bool) []state {
	for range 3 {
		if states := s.states(); condition(states) {
			return states
		}
	}
	return nil
}

// wipe kills member i and deletes its data.
func (s *supervisor) wipe(i int) error {
	spare := func(states []state) bool {
		others := slices.DeleteFunc(slices.Delete(states, i, i+1), func(m state) bool { return !m.Serves })
		return len(others) > 0 && 2*len(others) > others[0].Voters
	}
	const refusal = "the other members are no working quorum, so it may have the last copy of a write: " +
		"start or resume them first; a wipe needs at least three members"
	if s.eventually(spare) == nil { // This check avoids a needless kill. The second one is the proof.
		return fmt.Errorf("%s was not wiped, because %s", name(i), refusal)
	}
	if s.members[i].kill(); s.eventually(spare) == nil {
		return fmt.Errorf("%s is down, but was not wiped, because %s", name(i), refusal)
	}
	d := s.dataDir(i, "")
	lock, err := d.LockToRead() // Somebody may have started the member by hand.
	if err != nil {
		return err
	}
	return errors.Join(lock.Close(), os.RemoveAll(d.Root), os.RemoveAll(d.WAL))
}

// replace restarts all members with the data below the folder staged, and moves their former data to another folder.
func (s *supervisor) replace(ctx context.Context, staged string) (r Reply, err error) {
	former, dirs := "before-restore-1", []string{s.Dir, cmp.Or(s.WALDir, s.Dir)}
	taken := func(dir string) bool { _, err := os.Lstat(filepath.Join(dir, former)); return err == nil }
	for n := 2; slices.ContainsFunc(dirs, taken); n++ {
		former = fmt.Sprint("before-restore-", n)
	}
	where := "The former data are in " + filepath.Join(s.Dir, former)
	if s.WALDir != "" {
		where += ", and their WALs in " + filepath.Join(s.WALDir, former)
	}
	_ = s.stopAll() // The members have ended even after an error, and their data will not be used.
	for i := range s.Size {
		from, own, to := s.dataDir(i, staged), s.dataDir(i, ""), s.dataDir(i, former)
		if err := cmp.Or(swap(from.Root, own.Root, to.Root), swap(from.WAL, own.WAL, to.WAL)); err != nil {
			return r, fmt.Errorf("the restore is incomplete, and the members are stopped: %w; correct that and "+
				"restore again. %s, or still in place", err, where)
		}
	}
	s.say("Restarting the members with restored data. %s.\n", where)
	return Reply{Text: keytext.Sprintf("%s.\n", where)}, s.startAll(ctx)
}

// swap moves the directory own to the path to, and the directory from in its place. It does nothing if own is "".
func swap(from, own, to string) error {
	if own == "" {
		return nil
	}
	err := cmp.Or(os.MkdirAll(filepath.Dir(to), 0o700), os.Rename(own, to))
	if err != nil && !errors.Is(err, os.ErrNotExist) { // A wiped member has no directory.
		return err
	}
	return os.Rename(from, own)
}

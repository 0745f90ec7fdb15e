package power

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

var rounds = flag.Int("rounds", 0, "number of faults at each step of rebuild and rejoin; 4 are all kinds, and 0 is a short run")

// shortTrialTime is the time after which a short run begins no more trials, once a survivor has had each fault.
const shortTrialTime = 12 * time.Second

// The faults that interrupt a command.
const (
	killed   = "kill -9"
	powerCut = "power cut"
	// unevenCut follows another program's fsync on one of the disks, which therefore keeps more than the other.
	unevenCut = "uneven power cut"
	fullDisk  = "full disk"
)

var commandFaults = []string{killed, powerCut, unevenCut, fullDisk}

func TestInterruptedCommands(t *testing.T) {
	need(t, "filters of system calls", faults.CanSlow())
	seed := testenv.SeedOr(t, 0)
	for i, command := range []string{"rebuild", "rejoin"} {
		for j, layout := range []string{"one-disk", "wal-dir"} {
			for k, fs := range fileSystems {
				// A short run still has each command and each layout on both file systems.
				if *rounds == 0 && (seed+uint64(i+j+k))%2 == 0 {
					continue
				}
				t.Run(command+"-"+fs.name+"-"+layout, func(t *testing.T) {
					t.Parallel()
					end := time.Now().Add(shortTrialTime)
					s := newSurvivor(t, fs, command, layout == "wal-dir")
					s.drill.rand = rand.New(rand.NewPCG(seed, uint64(i<<2|j<<1|k)))
					s.runTrials(t, end)
				})
			}
		}
	}
}

// runTrials interrupts the command again and again. A short run takes random steps until end.
func (s *survivor) runTrials(t *testing.T, end time.Time) {
	s.reset(t)
	var steps []string
	must.OK(t, s.run(t, func(step string, _ *os.Process) { steps = append(steps, step) }))
	// What the command has reported must be durable.
	must.OK(t, atOnce(s.disks, disk.shutDown))
	s.remount(t)
	s.checkFinished(t)
	order := s.orderOf(steps)
	states := map[string]int{}
	for n := range len(steps) * max(*rounds, 1) {
		if *rounds == 0 && n >= len(commandFaults) && time.Now().After(end) {
			break
		}
		// Each round over the steps pairs them with other faults.
		round, i := n/len(steps), n%len(steps)
		states[s.trial(t, commandFaults[(round+i)%len(commandFaults)], order[i])]++
	}
	t.Logf("%d steps; after the faults, a start found %v", len(steps), states)
	if *rounds > 0 && len(states) != 3 {
		t.Error("the faults have not led to all states")
	}
	s.checkServes(t)
}

// orderOf returns the indexes of the steps in random order. The moves are few but matter most, so the steps before
// and after a rename come first.
func (s *survivor) orderOf(steps []string) []int {
	var first, rest []int
	for _, i := range s.drill.rand.Perm(len(steps)) {
		if slices.Contains(steps[max(i-1, 0):i+1], "rename") {
			first = append(first, i)
		} else {
			rest = append(rest, i)
		}
	}
	return append(first, rest...)
}

// trial interrupts the command before a step, and repeats it. It returns the state between the two runs.
func (s *survivor) trial(t *testing.T, fault string, at int) (state string) {
	s.reset(t)
	one := s.disks[s.drill.rand.IntN(len(s.disks))]
	var steps []string
	defer func() {
		if t.Failed() {
			t.Logf("the fault was a %s (%s), before the last of these steps: %v", fault, one.dir, steps)
		}
	}()
	injected := errors.New("the command has ended before the fault")
	err := s.run(t, func(step string, p *os.Process) {
		if len(steps) > at {
			return
		}
		// The number of steps can vary with the timing of commits.
		if steps = append(steps, step); len(steps) > at || step == "exit" {
			injected = s.inject(fault, one, p)
		}
	})
	if injected != nil {
		t.Fatal(injected, err)
	}
	switch fault {
	case powerCut, unevenCut:
		s.remount(t)
	case fullDisk:
		// The operator tries again before there is room.
		for _, err := range []error{err, s.repeat(t)} {
			if text := fmt.Sprint(err); err != nil && (!strings.Contains(text, "no space left") || cluster.Crash(text) != nil) {
				t.Fatal("the command does not report the full disk:", err)
			}
		}
		must.OK(t, one.free())
	}
	state = s.state(t)
	must.OK(t, s.repeat(t))
	s.checkFinished(t)
	if s.command == "rebuild" {
		s.checkServes(t)
	} else if seed, err := restored.ReadSeed(vfs.OS(), filepath.Join(s.Dir, "member")); seed.Rejoin == nil {
		// A start would change the other cluster, so it follows only the last trial.
		t.Fatal("the record of the cluster to join is missing:", err)
	}
	return state
}

// inject causes a fault while the process waits. A fault of a single disk hits one.
func (s *survivor) inject(fault string, one disk, p *os.Process) error {
	switch fault {
	case fullDisk:
		return one.fill()
	case powerCut:
		return errors.Join(atOnce(s.disks, disk.shutDown), p.Kill())
	case unevenCut:
		return errors.Join(one.commitJournal(), atOnce(s.disks, disk.shutDown), p.Kill())
	}
	return p.Kill()
}

func (s *survivor) remount(t *testing.T) {
	for _, d := range s.disks {
		d.remount(t)
	}
}

// run runs the command, and calls before at each step. Its error includes the output.
func (s *survivor) run(t *testing.T, before func(step string, p *os.Process)) error {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	var out strings.Builder
	cmd := exec.CommandContext(ctx, cluster.Program(t), s.commandLine(s.command)...)
	cmd.Env = []string{cluster.SelfChecks()}
	cmd.Stderr = &out
	if err := faults.RunInSteps(cmd, func(step string) { before(step, cmd.Process) }); err != nil {
		return fmt.Errorf("%s: %w: %s", s.command, err, &out)
	}
	return nil
}

// repeat runs the command without holding it.
func (s *survivor) repeat(t *testing.T) error {
	if r := cluster.Run(t, limit, s.commandLine(s.command)...); r.Code != 0 {
		return fmt.Errorf("the repeated %s: %+v", s.command, r)
	}
	return nil
}

package recovery

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

// killAt starts a member with an order, and kills it before a system call that changes a file. That is the call with a
// number, or else the first one after the member has logged a text. It returns the names of the calls.
func (p *pods) killAt(m *cluster.Member, order string, number int, text string) (steps []string) {
	ctx, cancel := context.WithTimeout(p.t.Context(), limit)
	defer cancel()
	m.Use(cluster.Program(p.t), slices.Concat(p.flags[m], []string{"--rebuild", order})...)
	log := must.Get(os.Create(filepath.Join(p.t.TempDir(), "log")))(p.t)
	defer log.Close()
	cmd := exec.CommandContext(ctx, cluster.Program(p.t), m.Args()...)
	cmd.Env = []string{cluster.SelfChecks()}
	cmd.Stderr = log
	var killed bool
	err := faults.RunInSteps(cmd, func(step string) {
		if killed {
			return
		}
		logged, _ := os.ReadFile(log.Name())
		if killed = len(steps) == number || strings.Contains(string(logged), text); killed {
			_ = cmd.Process.Kill()
		}
		steps = append(steps, step)
	})
	if !killed {
		p.t.Fatalf("%s has ended by itself (%v):\n%s", m.Name, err, must.Get(os.ReadFile(log.Name()))(p.t))
	}
	return steps
}

// interrupt lets a member carry out an order again and again, and kills it each time at another step: before and after
// each rename, and at every eighth other step. check follows the next start.
func (p *pods) interrupt(m *cluster.Member, order, text string, check func()) {
	saved := filepath.Join(p.t.TempDir(), "saved")
	must.OK(p.t, os.CopyFS(saved, os.DirFS(m.Dir)))
	steps := p.killAt(m, order, -1, text)
	if !slices.Contains(steps, "rename") {
		p.t.Fatalf("the steps are %q", steps)
	}
	for i := range steps {
		if i%8 != 0 && !slices.Contains(steps[max(i-1, 0):i+1], "rename") {
			continue
		}
		p.wipe(m)
		must.OK(p.t, os.CopyFS(m.Dir, os.DirFS(saved)))
		p.killAt(m, order, i, text)
		p.give(order, m)
		check()
		if kept := must.Get(filepath.Glob(filepath.Join(m.Dir, "member.*")))(p.t); len(kept) != 1 {
			p.t.Fatalf("after a kill at step %d of %q, the directory has %q", i, steps, kept)
		}
	}
}

func TestOrderSurvivesKills(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	if err := faults.CanSlow(); err != nil {
		t.Skip("needs filters of system calls:", err)
	}
	prepare := func(t *testing.T) (*pods, string) {
		t.Parallel()
		p := newPods(t, "join")
		p.Kill()
		p.wipe(p.Members[2])
		return p, p.plan(p.Members[0])
	}
	t.Run("rebuild", func(t *testing.T) {
		p, order := prepare(t)
		p.interrupt(p.Members[0], order, "has rebuilt the cluster", func() { p.serve(p.Members[:1], "first") })
	})
	t.Run("rejoin", func(t *testing.T) {
		p, order := prepare(t)
		others := []*cluster.Member{p.Members[0], p.Members[2]}
		p.give(order, others...)
		p.serve(others, "first")
		p.interrupt(p.Members[1], order, "joins the rebuilt cluster", func() { p.serve(p.Members, "first") })
	})
}

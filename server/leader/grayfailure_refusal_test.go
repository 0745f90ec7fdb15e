package leader

import (
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/testenv"
)

func refuseWhenSlow(r *rig) {
	for _, m := range r.machines {
		m.refuses = true
	}
}

// wantRefusal checks that only the voter id refuses, or none for 0.
func (r *rig) wantRefusal(id uint64, reason string) {
	r.t.Helper()
	for other, det := range r.detectors {
		if why := det.Refusal(); (why != "") != (other == id) || other == id && !strings.Contains(why, reason) {
			r.t.Fatalf("at %v, the refusal of %d is %q", time.Since(r.start), other, why)
		}
	}
}

func TestWhoRefuses(t *testing.T) {
	testenv.SkipLong(t)
	for name, c := range map[string]struct {
		setUp, fault func(*rig)
		id           uint64
		reason       string
	}{
		"disk":                  {refuseWhenSlow, slowDisks(2), 2, "slow disk"},
		"starved":               {refuseWhenSlow, func(r *rig) { r.machines[2].pause = 200 * ms }, 2, "CPU"},
		"network":               {refuseWhenSlow, network(2, 0, 80*ms), 2, "slow network"},
		"link to the leader":    {refuseWhenSlow, network(1, 2, 80*ms), 2, "slow link"},
		"former leader":         {refuseWhenSlow, slowDisks(1), 1, "slow disk"},
		"only it has the flag":  {func(r *rig) { r.machines[2].refuses = true }, slowDisks(2), 2, "slow disk"},
		"another has the flag":  {func(r *rig) { r.machines[3].refuses = true }, slowDisks(2), 0, ""},
		"link of two followers": {refuseWhenSlow, network(2, 3, 80*ms), 0, ""},
		"two are slow":          {refuseWhenSlow, slowDisks(2, 3), 0, ""},
		"all are slow":          {refuseWhenSlow, slowDisks(1, 2, 3), 0, ""},
		"leader that stays":     {func(r *rig) { refuseWhenSlow(r); r.machines[1].keep = true }, slowDisks(1), 0, ""},
		"one is down":           {func(r *rig) { refuseWhenSlow(r); network(3, 0, -1)(r) }, slowDisks(2), 0, ""},
		"one sends no pulses":   {func(r *rig) { refuseWhenSlow(r); r.machines[3].mute = true }, slowDisks(2), 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, 3, c.setUp, func(r *rig) {
				if r.with(func() { c.fault(r) }); c.id != 0 {
					r.wait(4 * time.Second)
				}
				if c.reason == "slow network" || c.reason == "slow link" {
					r.wait(2 * time.Second)
				}
				for range 100 {
					r.wantRefusal(c.id, c.reason)
					r.wait(100 * ms)
				}
				r.with(func() { heal(r) })
				for range 30 {
					if det := r.detectors[c.id]; det != nil && det.Refusal() != "" && len(det.Report().Symptoms) == 0 {
						r.t.Error("the member refuses, and reports no symptom")
					}
					r.wait(time.Second)
				}
				r.wantRefusal(0, "")
			})
		})
	}
}

func TestSecondFaultEndsRefusal(t *testing.T) {
	for name, c := range map[string]struct {
		size  uint64
		fault func(*rig)
	}{
		"down":         {3, network(3, 0, -1)},
		"down of five": {5, network(3, 0, -1)},
		"all slow":     {3, slowDisks(1, 3)},
		"unfit":        {3, func(r *rig) { r.machines[3].unfit = true }},
		"behind":       {3, func(r *rig) { r.machines[3].behind = true }},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, c.size, func(r *rig) { refuseWhenSlow(r); slowDisks(2)(r) }, func(r *rig) {
				r.wantRefusal(2, "")
				r.with(func() { c.fault(r) })
				r.wait(2 * time.Second)
				r.wantRefusal(0, "")
			})
		})
	}
}

func TestOthersMustStaySound(t *testing.T) {
	r, now := refusal{interval: 100 * ms, logger: zap.NewNop()}, time.Now()
	for i := range 100 {
		if now = now.Add(r.interval); r.update("a slow network", i%8 != 0, now) != "" {
			t.Fatalf("refuses at evaluation %d", i)
		}
	}
}

func TestPauseGrows(t *testing.T) {
	r, now := refusal{interval: 100 * ms, logger: zap.NewNop()}, time.Now()
	relapse := func(seconds int) {
		t.Helper()
		r.update("a slow disk", true, now)
		if now = now.Add(time.Duration(seconds) * time.Second); r.update("", true, now.Add(-ms)) == "" || r.update("", true, now) != "" {
			t.Fatalf("the pause is not %d s", seconds)
		}
	}
	for _, seconds := range []int{5, 10, 20, 40, 80, 160, 320, 320} {
		relapse(seconds)
	}
	now = now.Add(20 * time.Minute)
	relapse(5)
}

// If all links lose packets, chance decides which one shows it first.
func TestFirstSlowLinkRefusesNobody(t *testing.T) {
	inRig(t, 3, refuseWhenSlow, func(r *rig) {
		r.with(func() { network(1, 2, 80*ms)(r) })
		for i := range 100 {
			if i == 20 {
				r.with(func() { r.delay = func(_, _ uint64) time.Duration { return 80 * ms } })
			}
			r.wait(100 * ms)
			r.wantRefusal(0, "")
		}
	})
}

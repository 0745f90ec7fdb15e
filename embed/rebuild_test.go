package embed_test

// This file recovers a cluster as a program does that has neither a client port nor the CLI.

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/secret"
)

// program has three members that know only a secret and each other's peer addresses.
type program struct {
	*testing.T
	network *embed.Network
	cfgs    [3]*embed.Config
	nodes   [3]*embed.Node
}

// runProgram calls test in virtual time, with a cluster that has the key "k" with the value "first".
func runProgram(t *testing.T, test func(*program)) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &program{T: t, network: embed.NewNetwork()}
		shared, archive := secret.New(), t.TempDir()
		join := []string{"10.0.0.1:2380", "10.0.0.2:2380", "10.0.0.3:2380"}
		for i, address := range join {
			c := embed.NewConfig()
			c.Name = fmt.Sprint("m", i)
			c.Dir = filepath.Join(t.TempDir(), "data")
			c.UnsafeNoFsync = true
			c.Logger = zap.NewNop()
			c.Secret = shared
			c.Join = join
			c.Expect = len(join)
			c.AdvertisePeerURLs = []string{"https://" + address}
			c.PeerDialer = p.network.Dial
			c.Archive.URL = archive
			p.cfgs[i] = c
		}
		defer p.stop(0, 1, 2)
		p.startAll("")
		p.put("first")
		test(p)
	})
}

func (p *program) start(ctx context.Context, i int) (err error) {
	c := *p.cfgs[i]
	ln, err := p.network.Listen(c.Join[i])
	if err != nil {
		return err
	}
	c.PeerListeners = []net.Listener{ln}
	p.nodes[i], err = embed.Start(ctx, &c)
	return err
}

// startAll restarts the members with an order, and waits until all are voters.
func (p *program) startAll(order string) {
	p.stop(0, 1, 2)
	ctx, cancel := context.WithTimeout(p.Context(), 5*time.Minute)
	defer cancel()
	var all errgroup.Group
	for i, c := range p.cfgs {
		c.Rebuild = order
		all.Go(func() error { return p.start(ctx, i) })
	}
	must.OK(p, all.Wait())
	for _, n := range p.nodes {
		must.OK(p, n.WaitReady(ctx))
	}
	time.Sleep(30 * time.Second)
	members := must.Get(p.nodes[0].Client().MemberList(ctx))(p).Members
	for _, m := range members {
		if m.IsLearner || len(members) != len(p.nodes) {
			p.Fatalf("the members are %v", members)
		}
	}
}

func (p *program) stop(members ...int) {
	for _, i := range members {
		if p.nodes[i] != nil {
			must.OK(p, p.nodes[i].Close())
			p.nodes[i] = nil
		}
	}
}

func (p *program) loseDisks(members ...int) {
	p.stop(members...)
	for _, i := range members {
		must.OK(p, os.RemoveAll(p.cfgs[i].Dir))
	}
}

// put writes the key, and waits until the archive has it.
func (p *program) put(value string) {
	must.Get(p.nodes[0].Client().Put(p.Context(), "k", value))(p)
	time.Sleep(10 * time.Second)
}

// recover carries out a plan. All members must then have a value, and take a write.
func (p *program) recover(plan *embed.RebuildPlan, want string) {
	p.startAll(plan.Order)
	for i, n := range p.nodes {
		if kvs := must.Get(n.Client().Get(p.Context(), "k"))(p).Kvs; len(kvs) != 1 || string(kvs[0].Value) != want {
			p.Fatalf("member %d has %v, want %q", i, kvs, want)
		}
	}
	p.put("after the rebuild")
}

func (p *program) plan(i int, o embed.RebuildOptions) *embed.RebuildPlan {
	return must.Get(embed.PlanRebuild(p.Context(), p.cfgs[i], o))(p)
}

// wantRefusal checks that a plan is refused with all of some texts.
func (p *program) wantRefusal(i int, o embed.RebuildOptions, texts ...string) {
	_, err := embed.PlanRebuild(p.Context(), p.cfgs[i], o)
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			p.Errorf("%+v: got %v, want %q", o, err, text)
		}
	}
}

func TestProgramRecoversFromLostQuorum(t *testing.T) {
	for _, survivor := range []string{"runs", "is stopped"} {
		t.Run("the survivor "+survivor, func(t *testing.T) {
			runProgram(t, func(p *program) {
				p.wantRefusal(1, embed.RebuildOptions{}, "serves", "PlanRebuild")
				p.loseDisks(0, 2)
				time.Sleep(10 * time.Second)
				if survivor == "is stopped" {
					p.stop(1)
				}
				plan := p.plan(1, embed.RebuildOptions{})
				if len(plan.Unseen) != 2 || len(plan.LostWrites) != 0 {
					p.Errorf("the plan is %v", plan)
				}
				p.recover(plan, "first")
				// The order may stay in the settings.
				p.recover(plan, "after the rebuild")
			})
		})
	}
}

// The plan of a member without data names the one with the newest data.
func TestProgramFindsNewestMember(t *testing.T) {
	runProgram(t, func(p *program) {
		for _, c := range p.cfgs {
			c.Archive.URL = ""
		}
		p.startAll("")
		p.put("second")
		p.loseDisks(1, 2)
		time.Sleep(10 * time.Second)
		p.wantRefusal(2, embed.RebuildOptions{}, "m0", "PlanRebuild")
		p.recover(p.plan(0, embed.RebuildOptions{}), "second")
	})
}

// The members wait in Start while the program makes the plan.
func TestProgramRecoversFromLostDisks(t *testing.T) {
	runProgram(t, func(p *program) {
		p.loseDisks(0, 1, 2)
		ctx, cancel := context.WithCancel(p.Context())
		var starts errgroup.Group
		core, logs := observer.New(zap.InfoLevel)
		p.cfgs[0].Logger = zap.New(core)
		for i := range p.cfgs {
			starts.Go(func() error { return p.start(ctx, i) })
		}
		time.Sleep(time.Minute)
		if logs.FilterFieldKey("after-a-disaster").Len() == 0 {
			p.Errorf("the log does not lead to PlanRebuild: %v", logs.All())
		}
		plan, err := embed.PlanRebuild(p.Context(), p.cfgs[0], embed.RebuildOptions{})
		cancel()
		if starts.Wait() == nil {
			p.Fatal("the members have not waited beside their archive")
		}
		p.recover(must.Get(plan, err)(p), "first")
	})
}

func TestProgramReturnsToPointInTime(t *testing.T) {
	runProgram(t, func(p *program) {
		before := time.Now()
		time.Sleep(10 * time.Second)
		p.put("a mistake")
		p.wantRefusal(0, embed.RebuildOptions{At: before, Undo: true}, "omit")
		p.wantRefusal(0, embed.RebuildOptions{At: before, Rev: 2}, "cannot be combined")
		p.wantRefusal(0, embed.RebuildOptions{Position: "7"}, "is not a restore point")
		plan := p.plan(0, embed.RebuildOptions{At: before})
		if len(plan.LostWrites) == 0 {
			p.Errorf("the plan hides the lost write: %v", plan)
		}
		p.recover(plan, "first")
		p.recover(p.plan(0, embed.RebuildOptions{Undo: true}), "a mistake")
	})
}

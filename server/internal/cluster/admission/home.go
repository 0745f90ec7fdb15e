package admission

// This file finds out whether the member has moved. Package splitbrain says what follows from that.

import (
	"context"
	"slices"
	"sync"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
)

// probeHome tests whether a stored peer URL reaches this process, until the member is seated. It tries the URLs itself,
// because a firewall may keep the others from connecting. It also asks the others, because of NAT and host names.
func (ac *Controller) probeHome(ctx context.Context) error {
	if len(ac.o.Data.Members().ConfState().GetVoters()) == 1 {
		// The only voter first listens for callers, and would count its own call.
		select {
		case <-ac.Detector.Admitted():
		case <-ctx.Done():
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	repeat := func(probe func()) {
		defer cancel()
		for ctx.Err() == nil && !ac.Detector.Seated() {
			probe()
		}
	}
	wg.Go(func() { repeat(func() { ac.probeItself(ctx) }) })
	for _, m := range ac.others() {
		wg.Go(func() { repeat(func() { ac.probeThrough(ctx, m) }) })
	}
	wg.Wait()
	return nil
}

// probeItself calls the stored peer URLs of this member, and pauses after a failure. It leaves out host names, because
// a cloned machine often resolves the name of its original to itself.
func (ac *Controller) probeItself(ctx context.Context) {
	var urls []string
	if me := ac.parts.Members.Get(ac.id); me != nil {
		urls = slices.DeleteFunc(slices.Clone(me.PeerURLs), needsDNS)
	}
	if len(urls) > 0 && ac.answersAt(ctx, urls) == nil {
		ac.Detector.Probed(true)
		return
	}
	_ = backoff.Sleep(ctx, ac.o.electionTimeout()) // the caller checks ctx
}

// probeThrough asks another member to call the stored peer URLs of this one, and pauses unless that succeeds.
func (ac *Controller) probeThrough(ctx context.Context, other *member.Member) {
	pause := ac.o.Tick
	if ac.Connected(uint64(other.ID)) {
		limited, cancel := context.WithTimeout(ctx, ac.o.Timeout+remoteLookUp)
		defer cancel()
		if c, err := ac.parts.Peers.Info(limited, uint64(other.ID), &peerpb.InfoRequest{Probe: ac.id}); err == nil {
			reached := slices.Contains(c.Probed, ac.Detector.Info().Process)
			if ac.Detector.Probed(reached); reached {
				return
			}
			pause = ac.o.electionTimeout()
		}
	}
	_ = backoff.Sleep(ctx, pause) // the caller checks ctx
}

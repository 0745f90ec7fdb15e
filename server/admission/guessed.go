package admission

// This file keeps guessed addresses up to date. Package ownaddr has the rules.

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/coordd/coordd/cluster/ownaddr"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// guessPause is the time between two looks at the addresses of the machine.
	guessPause = time.Second
	// settledPause replaces guessPause while the member is at its usual address.
	settledPause = 5 * time.Second
	// remindPause is the shortest time between two corrections of outdated URLs in the cluster.
	remindPause = 10 * time.Second
	// maxLookUpPause is the longest time between two look-ups of the names in the settings.
	maxLookUpPause = time.Minute
)

// others returns all members but this one.
func (ac *Controller) others() []*member.Member {
	return slices.DeleteFunc(slices.Clone(ac.o.Data.Members().Members()), func(m *member.Member) bool {
		return uint64(m.ID) == ac.id
	})
}

// chooseAddresses advertises the follower's present choice, and returns it.
func (ac *Controller) chooseAddresses() ownaddr.Choice {
	var stored []string
	if me := ac.o.Data.Members().Get(member.ID(ac.id)); me != nil {
		stored = me.PeerURLs
	}
	choice := ac.follower.Choose(stored, ac.others())
	before := ac.advertised.Load()
	if choice.Equal(before.choice) {
		return choice
	}
	next := newAddresses(choice.Peer, choice.Client)
	next.choice = choice
	if !slices.Equal(next.peer, before.peer) || !slices.Equal(next.client, before.client) {
		ac.o.Logger.Info("advertising another address of this machine; to choose one, set --initial-advertise-peer-urls and --advertise-client-urls",
			zap.Strings("peer-urls", next.peer), zap.Strings("client-urls", next.client))
	}
	ac.advertised.Store(next)
	ac.readvertise()
	return choice
}

// followMachine chooses the addresses again and again, until ctx ends.
func (ac *Controller) followMachine(ctx context.Context) error {
	reminders := rate.Sometimes{Interval: remindPause}
	for {
		choice := ac.chooseAddresses()
		// The proposal of an earlier choice may be committed after its timeout.
		me := ac.parts.Members.Get(ac.id)
		if me != nil &&
			(choice.Replaces(me.PeerURLs) && !ac.o.KeepPeerURLs || !slices.Equal(me.ClientURLs, choice.Client)) {
			reminders.Do(ac.readvertise)
		}
		if choice.Test {
			ac.follower.Tested(ac.testStoredURLs(ctx))
		}
		pause := guessPause
		if choice.Settled {
			pause = settledPause
		}
		if clock.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// followNames looks up the names in the settings until ctx ends, so that followMachine never waits for DNS.
func (ac *Controller) followNames(ctx context.Context) error {
	for pause := guessPause; clock.Sleep(ctx, pause) == nil; pause = min(pause+guessPause, maxLookUpPause) {
		ac.o.Guesser.LookUp(ctx)
	}
	return nil
}

// testStoredURLs returns whether any other member reaches this process at its stored peer URLs.
func (ac *Controller) testStoredURLs(ctx context.Context) ownaddr.Reach {
	switch reached, missed := ac.askForProbes(ctx); {
	case reached > 0:
		return ownaddr.Reached
	case missed > 0:
		return ownaddr.Unreached
	}
	return ownaddr.Unanswered
}

package health

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/clock"
)

// Contact is the state of a voter's exchange with the leader. A higher value is worse. Slowness
// does not change it: only messages that do not arrive do.
type Contact uint8

// The states of the contact.
const (
	// InTouch is the state of a voter that works, or waits for an ordinary election.
	InTouch Contact = iota
	// Adrift means that no leader has answered for an election timeout, and that an election would
	// not help: the member hears no majority, or its leader does not hear it. It lasts until a
	// leader answers, so that a stream that was sent away does not return into an election.
	Adrift
	// CutOff means that no leader has answered for [CutOffTimeouts] election timeouts. The whole
	// cluster may be without a quorum.
	CutOff
	// LeftOut is CutOff while other voters are known to serve.
	LeftOut
)

// CutOffTimeouts is the number of election timeouts after which a voter is cut off.
const CutOffTimeouts = 3

// Reason returns the text for people, or "" for InTouch.
func (c Contact) Reason() string {
	switch c {
	case InTouch:
		return ""
	case LeftOut:
		return "the leader does not answer this member, but serves others: check the network between the members"
	}
	return "no leader answers this member: check that most members run, and the network between them"
}

// ContactProbe derives the [Contact] of a voter. It sends nothing while a leader answers.
type ContactProbe struct {
	Silence         func() (timeouts, unheard int)           // see raftnode.Node.Silence
	Isolated        func() bool                              // reports whether the member hears no majority
	OthersServe     func(context.Context) (serves, fit bool) // asks the other voters for a linearizable read
	ElectionTimeout time.Duration

	adrift atomic.Bool  // the member was adrift during this silence
	served atomic.Int64 // successive calls of OthersServe that have reported true
}

// confirmations is the number of times that the others must serve. Once is too little: after a loss
// of the quorum, they may find the new leader a moment before this member does.
const confirmations = 2

// Contact returns the current state. Any goroutine may call it.
func (p *ContactProbe) Contact() Contact {
	switch silence, unheard := p.Silence(); {
	case silence == 0:
		if p.adrift.Load() { // a store in each request would be slow
			p.adrift.Store(false)
		}
	case unheard >= CutOffTimeouts: // a leader without a majority would have resigned by now
		return LeftOut
	case silence >= CutOffTimeouts && p.served.Load() >= confirmations:
		return LeftOut
	case silence >= CutOffTimeouts:
		return CutOff
	case unheard > 0 || p.adrift.Load() || p.Isolated():
		p.adrift.Store(true)
		return Adrift
	}
	return InTouch
}

// Run asks the other voters while this one is cut off or about to be, until ctx ends.
func (p *ContactProbe) Run(ctx context.Context) {
	next := clock.Ticker(ctx, p.ElectionTimeout, nil, nil)
	for p.served.Load() > 0 && clock.Sleep(ctx, p.ElectionTimeout) == nil || next() { // a confirmation needs a whole pause
		if silence, _ := p.Silence(); silence >= CutOffTimeouts-1 && p.ask(ctx) {
			p.served.Add(1)
		} else {
			p.served.Store(0)
		}
	}
}

func (p *ContactProbe) ask(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, p.ElectionTimeout)
	defer cancel()
	serves, _ := p.OthersServe(ctx)
	return serves
}

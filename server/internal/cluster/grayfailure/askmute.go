package grayfailure

import (
	"context"
	"slices"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/base/wakeup"
	"github.com/coordd/coordd/internal/forming/ask"
)

// This file polls the voters that are mute: they run an earlier release, which sends no pulses.

// askMute asks the voters of earlier releases, and stores their answers as pulses without measurements.
func (det *Detector) askMute(ctx context.Context) {
	info := func(ctx context.Context, id uint64) (*peerpb.InfoResponse, error) {
		c, err := det.o.Peers.Info(ctx, id, &peerpb.InfoRequest{})
		if now := time.Now(); err == nil && c.MemberId == id && slices.Contains(det.exchange.mute(now), id) {
			det.exchange.receive(id, &peerpb.Pulse{
				Leader:       c.Leader,
				Priority:     c.Priority,
				Fit:          c.Fit,
				AppliedIndex: c.AppliedIndex,
			}, now)
		}
		return c, err
	}
	for next := wakeup.Ticker(ctx, debounceIntervals*det.interval, nil, nil); next(); {
		if ids := slices.DeleteFunc(det.exchange.mute(time.Now()), det.disconnected); len(ids) > 0 {
			ask.All(ctx, det.o.ElectionTimeout, ids, info)
		}
	}
}

// mute returns the voters that send no pulses.
func (e *exchange) mute(now time.Time) (ids []uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.contacts {
		if c.pulse.GetIntervalUs() == 0 || !e.recent(c, c.heard, now) {
			ids = append(ids, c.id)
		}
	}
	return ids
}

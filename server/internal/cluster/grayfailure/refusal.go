package grayfailure

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
)

// complaints describes the symptoms for which a follower refuses clients.
var complaints = map[coorddpb.Symptom_Kind]string{
	coorddpb.Symptom_SLOW_DISK:    "a slow disk",
	coorddpb.Symptom_STARVED:      "a lack of processor time",
	coorddpb.Symptom_SLOW_NETWORK: "a slow network",
	coorddpb.Symptom_SLOW_LINK:    "a slow link to the leader",
}

// complaint returns a lasting symptom that delays the clients of a voter, or nil.
func (w view) complaint(v voter) *coorddpb.Symptom {
	for _, s := range w.lasting {
		own := s.Member == v.id && (s.Other == 0 || s.Other == v.Leader) || s.Other == v.id && s.Member == v.Leader
		if own && complaints[s.Kind] != "" {
			return s
		}
	}
	return nil
}

// premature reports whether a complaint is about a link, and so new that other links may still follow. If all of them
// lose packets, their figures rise one after another.
func premature(s *coorddpb.Symptom, interval time.Duration) bool {
	link := s.GetKind() == coorddpb.Symptom_SLOW_LINK || s.GetKind() == coorddpb.Symptom_SLOW_NETWORK
	return link && millis(s.AgeMs) < figureLooks*interval
}

// dispensable reports whether the sound ones of the other voters are a majority that includes the leader.
func (w view) dispensable() bool {
	self, sound, led := w.voters[0], 0, false
	delay := func(v voter) time.Duration { return v.delay() + micros(v.link(v.Leader).GetDelayUs()) }
	for _, v := range w.voters[1:] {
		quick := delay(v) < w.floor || w.slow(delay(self), delay(v)) // if all are slow, none has a symptom
		if v.measured() && v.Fit && !v.behind && v.Leader == self.Leader && quick && w.complaint(v) == nil {
			sound, led = sound+1, led || v.id == self.Leader
		}
	}
	return led && sound >= w.quorum
}

// refusal decides when this member refuses clients. Only the loop uses it.
type refusal struct {
	interval time.Duration // between two looks
	logger   *zap.Logger

	reason  string    // "" while the member serves
	seen    time.Time // the last look at which it has refused with a symptom
	needed  time.Time // the last look at which it was not dispensable
	returns int       // recent pauses that have run to their end

	cause *coorddpb.Symptom // the last complaint
}

// update takes the result of a look, and returns why the member refuses, or "".
func (r *refusal) update(complaint string, dispensable bool, now time.Time) string {
	if !dispensable {
		r.needed = now
	}
	switch pause := lingerLooks * r.interval; {
	case complaint != "" && now.Sub(r.needed) >= holdLooks*r.interval: // links that lose packets look sound at times
		if now.Sub(r.seen) > pause<<maxDoublings+guessTime {
			r.returns = 0
		}
		if r.seen = now; r.reason == "" {
			r.logger.Warn("this member is slow, and refuses clients of other machines", zap.String("symptom", complaint))
		}
		r.reason = fmt.Sprintf("it has --refuse-when-slow, and has noticed %s: use another member, and run coordd doctor", complaint)
	case r.reason == "":
	case !dispensable:
		r.reason = ""
		r.logger.Info("this member serves all clients again, because the other voters may be no better")
	case now.Sub(r.seen) >= pause<<min(r.returns, maxDoublings):
		r.reason, r.returns = "", r.returns+1
		r.logger.Info("this member is no longer slow, and serves all clients again")
	}
	return r.reason
}

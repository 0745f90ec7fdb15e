package splitbrain

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/pkg/dial"
)

// Address is where a question goes.
type Address struct {
	URL    string // or "" for the connection to Member
	Dial   string // host:port to connect to instead of that of URL, or ""
	Name   string // URL with the host of Dial
	Member uint64 // the member that our data have at this address, or 0
	Joined bool   // it comes from --join
}

// question is an address, and the answer as far as it is known before.
type question struct {
	to Address
	answer
}

// timeout returns the time that a member has for an answer. A short election timeout does not make the handshake
// of a new connection faster.
func (det *Detector) timeout() time.Duration {
	return max(2*det.o.ElectionTimeout, 500*time.Millisecond)
}

// questions returns one question for each address in the data, in the settings, and of a caller.
func (det *Detector) questions(self *peerInfo, configured []Address) []question {
	all := map[string]question{}
	for _, t := range det.rec.Duplicates {
		for _, url := range t.URLs {
			if self.Served && time.Since(time.Unix(t.Seen, 0)) < watchDuplicates {
				all[url] = question{Address{URL: url}, answer{URL: url, Watched: true}}
			}
		}
	}
	for url, c := range det.callers.beginRound(3 * det.timeout()) {
		all[url] = question{Address{URL: url}, answer{URL: url, Accepted: c.accepted, Verified: c.verified}}
	}
	know := func(to Address) {
		name := cmp.Or(to.Name, to.URL)
		all[name] = question{to, answer{URL: name, Known: true, Joined: to.Joined || all[name].Joined}}
	}
	for _, m := range self.Predecessor.GetMembers() {
		for _, url := range m.GetPeerURLs() {
			know(Address{URL: url})
		}
	}
	for _, to := range configured {
		know(to)
	}
	for _, m := range self.Members {
		for _, url := range m.PeerURLs {
			if len(self.Members) > 1 {
				know(Address{URL: url, Member: m.ID})
			}
		}
	}
	for _, url := range det.listed {
		know(Address{URL: url, Member: self.MemberId})
	}
	// A member that nobody calls may be a copy with the flags of its original, so it asks at its own address, too.
	uncalled := det.admitted && self.Leader == 0
	for _, url := range self.PeerUrls {
		if !uncalled || !slices.Contains(det.listed, url) {
			delete(all, url)
		}
	}
	maps.DeleteFunc(all, func(url string, q question) bool {
		return BelongsToSource(self, url) || BelongsToSource(self, q.to.URL)
	})
	questions := slices.Collect(maps.Values(all))
	if det.admitted && !det.Seated() {
		questions = append(questions, displaced(self)...)
	}
	return questions
}

// displaced returns a question for each other member whose stored address this one has taken. Only its connection
// reaches such a member, and a mark may need its answer.
func displaced(self *peerInfo) (questions []question) {
	for _, m := range self.Members {
		if m.ID != self.MemberId && overlap(m.PeerURLs, self.PeerUrls) {
			questions = append(questions, question{Address{Member: m.ID}, answer{URL: m.PeerURLs[0], Known: true}})
		}
	}
	return questions
}

// round asks all addresses at the same time, and returns the answers sorted by address. A member that has just
// started does not wait for silent addresses if its cluster serves.
func (det *Detector) round(ctx context.Context) []answer {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	configured := det.resolve(ctx)
	f := det.facts(nil)
	questions := det.questions(f.self, configured)
	results := make(chan answer, len(questions))
	for _, q := range questions {
		wg.Go(func() { results <- det.ask(ctx, f, q) })
	}
	var answers []answer
	for range questions {
		answers = append(answers, <-results)
		if det.admitted || det.pendingChoice() != nil { // a choice needs the answers of the successor
			continue
		}
		now := det.facts(answers)
		own, _ := now.sides()
		// A member that is not at its stored address may be a copy, so it waits for all answers.
		moved := !overlap(now.storedURLs(own), now.self.PeerUrls)
		if decide(now).verdict < Wait && !moved && own.has(served) && (own.has(hasLeader) || det.rec.Conflict == nil) {
			break
		}
	}
	slices.SortFunc(answers, func(a, b answer) int { return cmp.Compare(a.URL, b.URL) })
	return answers
}

// resolve returns the addresses in the settings, and publishes them for the peer info.
func (det *Detector) resolve(ctx context.Context) []Address {
	ctx, cancel := dial.WithTimeout(ctx, det.timeout())
	defer cancel()
	all := det.o.Configured(ctx)
	next := *det.state.Load()
	next.configured = nil
	for _, to := range all {
		next.configured = append(next.configured, cmp.Or(to.Name, to.URL))
	}
	det.state.Store(&next)
	return all
}

// ask asks one address. If the decision may depend on whether the member has a leader, it asks for a confirmation.
func (det *Detector) ask(ctx context.Context, f facts, q question) answer {
	a, r := q.answer, &peerpb.InfoRequest{}
	if q.to.Member == f.self.MemberId {
		r.CallerId = f.self.MemberId
		r.CallerUrls = f.self.PeerUrls
	}
	if a.Info, a.Err = det.askOnce(ctx, q.to, r); a.Err != nil {
		a.Info = nil
	}
	if a.Info == nil || a.Watched {
		return a
	}
	id, sameSide := f.sideOf(a.Info)
	// An accepted caller calls only once, so it stays among the callers for as long as it lists our address.
	if !a.Known && !a.Info.Copy && claims(a.Info, f.self) && a.Info.Process != f.self.Process {
		det.callers.add(a.URL, false, false)
	}
	matters := sameSide && (f.fresh || slices.Contains(a.Info.Removed, f.self.MemberId)) || !sameSide && f.claimsOurPlace(f.withLineage(a), id)
	// The first round asks for no mark, because a usual start must not wait for one.
	seeksMark := sameSide && det.admitted && !det.Seated()
	r = &peerpb.InfoRequest{
		Confirmed: matters && hasLeader(a) || seeksMark && leads(a),
		Report:    seeksMark,
		Routine:   seeksMark,
	}
	if r.Confirmed || r.Report {
		if c, err := det.askOnce(ctx, q.to, r); err == nil {
			a.Info = c
			a.Confirmed = r.Confirmed
		}
	}
	return a
}

func (det *Detector) askOnce(ctx context.Context, to Address, r *peerpb.InfoRequest) (*peerInfo, error) {
	ctx, cancel := dial.WithTimeout(ctx, det.timeout())
	defer cancel()
	return det.o.Ask(ctx, to, r)
}

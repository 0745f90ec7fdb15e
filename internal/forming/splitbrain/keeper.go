package splitbrain

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/base/wakeup"
	"github.com/coordd/coordd/pkg/vfs"
)

const (
	// listenTime is the least time for which a member that could serve without others first listens for callers. The
	// members of a running cluster call a missing one ten times a second.
	listenTime = 300 * time.Millisecond
	// idleTimeouts is the number of election timeouts between two rounds while all is well.
	idleTimeouts = 10
	// removalGrace is the number of election timeouts for which a member that has applied its removal waits until
	// others confirm it. It may be the only one that knows of it, and then they need its vote.
	removalGrace = 20
	// startupGrace is the time after the start from which a member reports what it waits for.
	startupGrace = 5 * time.Second
	// maxOverruled limits the overruled rivals that a member remembers. The oldest are dropped.
	maxOverruled = 16
)

// Options of a Keeper. All fields are required.
type Options struct {
	// Name and DataDir identify this member in messages.
	Name, DataDir string
	FS            vfs.FS
	Dir           string // the member's directory
	Archive       string // the location of its archive, or ""; with one, the first decision waits for Keeper.Noted

	Fresh     bool            // the log has no entries
	OwnID     bool            // the id was made together with the directory
	Listens   bool            // other members can call this one
	Committed []*raftpb.Entry // the position at which the log begins, and its committed entries

	// Self returns the card of this member, without the fields that Keeper.Card sets.
	Self func() *peerpb.InfoResponse
	// Quiet returns how long the peer listeners have been waiting for their first connection, or 0 after it.
	Quiet func() time.Duration
	// Settled reports whether this member has a leader and is connected to all others.
	Settled func() bool
	// Configured returns the addresses of members in the settings.
	Configured func(ctx context.Context) []Address
	// Ask returns the card of the member at an address.
	Ask func(ctx context.Context, to Address, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error)
	// Found is called with the peer URLs of the members of our side that have answered, by id.
	Found func(urls map[uint64][]string)
	// Chosen is called when an operator has made this copy the member.
	Chosen func()

	Tick, ElectionTimeout time.Duration
	Logger                *zap.Logger
}

// Keeper repeats the decision for a running member. Any goroutine may call its methods.
type Keeper struct {
	History
	o             Options
	process       uint64
	callers       callers
	state         atomic.Pointer[state]
	refuted       atomic.Pointer[leadership] // the last leader whose log has contradicted the History
	unverified    atomic.Pointer[leadership] // the leader whose History the next round compares with ours, see trusts
	trusted       atomic.Pointer[leadership] // the last leader that needs no such comparison
	removed       atomic.Bool
	noted         atomic.Pointer[[]Successor]
	choice        atomic.Pointer[Choice] // the last choice; save copies it into the record
	chosen        chan struct{}          // holds a token if reviewed has been set
	reviewed      atomic.Pointer[Choice] // the last choice that reviewChoice has released
	archiveListed chan struct{}          // closed when noted is set
	wake          chan struct{}          // holds a token if a round is due
	open          chan struct{}          // closed when admitted is set

	// The fields below belong to the goroutine of Run.
	rec, stored record
	listed      []string // the peer URLs that the cluster has stored for this member, as of the last round
	floor       uint64
	noFloor     bool // an operator has overruled the floor
	admitted    bool // the member has taken part since its start
	began       time.Time
	removedAt   time.Time
	settledAt   time.Time // when Options.Settled was last true

	reminders, notices, failures rate.Sometimes // limit the lines in the text log
}

// state is the published result of the last round. It never changes.
type state struct {
	decision
	onlyNoted   bool            // see Keeper.SplitNoted
	forked      map[uint64]bool // members whose messages are dropped
	configured  []string
	predecessor *peerpb.Predecessor
	overruled   []sideID
	duplicates  []duplicate
	answering   int // how many of the first duplicates have answered in the last round
}

// New returns a Keeper with the record in o.Dir. It calls no function of o before Run or Card.
func New(o Options) (*Keeper, error) {
	rec, err := load(o.FS, o.Dir)
	if err != nil {
		return nil, err
	}
	k := &Keeper{
		o:             o,
		process:       rand.Uint64() | 1,
		wake:          make(chan struct{}, 1),
		open:          make(chan struct{}),
		archiveListed: make(chan struct{}),
		chosen:        make(chan struct{}, 1),
		rec:           rec,
		stored:        rec,
		floor:         rec.Floor,
		began:         time.Now(),
	}
	k.choice.Store(rec.Choice)
	k.reminders.Interval = 30 * time.Second
	k.notices.Interval = time.Minute
	k.failures.Interval = time.Minute
	k.Commit(o.Committed)
	k.o.Committed = nil
	// The record may come from another copy of the directory than the WAL.
	if own := k.list(); !slices.ContainsFunc(rec.Spans, func(s span) bool { return slices.ContainsFunc(own, s.contradicts) }) {
		k.learn(rec.Spans, k.tip().Last)
	}
	first := decision{verdict: Wait, reason: "it asks the other members to which cluster they belong"}
	if (rec.Rival != nil || rec.Original != "") && !k.overrulePending() {
		first = decision{verdict: Aside, reason: rec.Reason, original: rec.Original}
	}
	k.state.Store(&state{
		decision:    first,
		predecessor: rec.Predecessor,
		overruled:   rec.Overruled,
		duplicates:  rec.Duplicates,
	})
	return k, nil
}

// Verdict returns what the member must do now, and why.
func (k *Keeper) Verdict() (Verdict, string) {
	s := k.state.Load()
	return s.verdict, s.reason
}

// Split returns a description of both sides while a rival or a namesake serves beside ours, and otherwise "".
func (k *Keeper) Split() string { return k.state.Load().alarm() }

// SplitNamesake reports whether the result of Split rests only on a namesake.
func (k *Keeper) SplitNamesake() bool {
	s := k.state.Load()
	return s.split == "" && s.namesake != ""
}

// SplitNoted reports whether the result of Split rests only on a note in the archive.
func (k *Keeper) SplitNoted() bool { return k.state.Load().onlyNoted }

// Contested returns a description of both sides while a rival takes part in its cluster, but has neither made this
// member yield nor raised the alarm. Otherwise it returns "".
func (k *Keeper) Contested() string {
	if s := k.state.Load(); s.contested && s.verdict != Aside && s.split == "" {
		return s.notice
	}
	return ""
}

// Foreign reports whether a card is that of a member of another side.
func (k *Keeper) Foreign(c *peerpb.InfoResponse) bool {
	_, sameSide := facts{self: k.Card()}.sideOf(c)
	return !sameSide
}

// Removed reports whether Run has ended because the cluster has removed this member.
func (k *Keeper) Removed() bool { return k.removed.Load() }

// Admitted returns a channel that is closed when the member may take part for the first time.
func (k *Keeper) Admitted() <-chan struct{} { return k.open }

// Card returns what this member answers about itself.
func (k *Keeper) Card() *peerpb.InfoResponse {
	c, s := k.o.Self(), k.state.Load()
	c.Process = k.process
	c.Configured = s.configured
	c.Predecessor = s.predecessor
	c.Spans = k.toProto()
	// Rules depend on Split, also those of earlier releases, so a namesake does not set it.
	c.Aside = s.verdict == Aside
	c.Split = s.split != ""
	c.Unused = c.Unused && s.predecessor == nil
	if c.Aside || s.forked[c.Leader] {
		c.Leader = 0
	}
	c.Served = c.Served && !c.Aside
	if c.Copy = s.original != ""; c.Copy {
		c.CopyDir = strings.ToValidUTF8(absolute(k.o.DataDir), "\uFFFD")
	}
	for _, id := range s.overruled {
		c.Overruled = append(c.Overruled, &peerpb.Side{ClusterId: id.Cluster, Origin: id.Origin, Fork: id.Fork})
	}
	return c
}

// Called records that a member with these peer URLs has called, see peer.Config.
func (k *Keeper) Called(urls []string, accepted, verified bool) {
	for _, url := range urls {
		if k.callers.add(url, accepted, verified) || accepted {
			k.Wake()
		}
	}
}

// Wake makes the next round begin soon.
func (k *Keeper) Wake() { wakeup.Send(k.wake) }

// Run decides again and again until ctx ends. It returns an error for the verdict Leave.
func (k *Keeper) Run(ctx context.Context) error {
	self := k.Card()
	listens := k.o.Listens && (len(voters(self)) == 1 || k.o.Fresh && self.Unused)
	if listens {
		// A caller that has connected while the member loaded its data gets the whole time to say who it is.
		wakeup.Sleep(ctx, max(listenTime, 3*k.o.Tick)-k.o.Quiet(), nil)
	}
	for ctx.Err() == nil {
		k.applyOverrule()
		k.verifyLeader(ctx)
		answers := k.round(ctx)
		if k.updateListed(answers) || listens && k.hasUnaskedCaller(answers) {
			// Ask the addresses that the round has missed. A round with a silent address takes seconds, so callers may
			// have appeared meanwhile.
			answers = k.round(ctx)
		}
		listens = false
		k.awaitArchive(ctx, answers)
		if ctx.Err() != nil {
			break
		}
		// An order from the time of the round concerns the record as it still is. The answers may end the quarantine,
		// and the order would then give up the floor.
		if k.applyOverrule() {
			continue
		}
		k.reviewChoice(answers)
		if err := k.conclude(answers); err != nil {
			return err
		}
		k.pause(ctx)
	}
	return nil
}

// updateListed updates k.listed, the addresses that the cluster has stored for this member, and reports whether the
// round has missed one of them.
func (k *Keeper) updateListed(answers []answer) bool {
	f := k.facts(answers)
	own, _ := f.sides()
	k.listed = f.storedURLs(own)
	return slices.ContainsFunc(k.listed, func(url string) bool {
		return !slices.Contains(f.self.PeerUrls, url) && !side(answers).has(func(a answer) bool { return a.URL == url })
	})
}

// hasUnaskedCaller reports whether there is a caller for which answers has no entry.
func (k *Keeper) hasUnaskedCaller(answers []answer) bool {
	unasked := k.callers.all()
	for _, a := range answers {
		delete(unasked, a.URL)
	}
	return len(unasked) > 0
}

func (k *Keeper) facts(answers []answer) facts {
	f := facts{
		self:       k.Card(),
		name:       k.o.Name,
		dir:        k.o.DataDir,
		archive:    k.o.Archive,
		fresh:      k.o.Fresh && !k.admitted,
		ownID:      k.o.OwnID,
		floor:      k.floor,
		rival:      k.rec.Rival,
		copyOf:     k.rec.Original,
		presumed:   k.rec.Presumed,
		duplicates: k.rec.Duplicates,
		overruled:  k.rec.Overruled,
		answers:    answers,
	}
	if noted := k.noted.Load(); noted != nil {
		return f.withSuccessors(*noted)
	}
	return f
}

// conclude decides, and publishes and stores the result.
func (k *Keeper) conclude(answers []answer) error {
	k.learnFromOwnSide(k.facts(answers))
	f := k.facts(answers)
	d := decide(f)
	if d.verdict == Leave {
		if !f.fresh { // the others may have closed its connections before it got the entry with its removal
			k.rec.Removed = true
			k.save()
			k.removed.Store(true)
		}
		return errors.New(d.reason)
	}
	if slices.Contains(f.self.Removed, f.self.MemberId) {
		if k.removedAt.IsZero() {
			k.removedAt = time.Now()
		} else if time.Since(k.removedAt) > removalGrace*k.o.ElectionTimeout {
			k.removed.Store(true)
			return errors.New(f.removed())
		}
	}
	if k.noFloor && d.verdict == Join {
		d.verdict = Serve
		d.reason = ""
		d.floor = 0
	}
	old := k.state.Load()
	next := &state{
		decision:    d,
		forked:      f.forked(old.forked),
		configured:  old.configured,
		predecessor: k.rec.Predecessor,
		overruled:   k.rec.Overruled,
	}
	next.onlyNoted = f.onlyNoted(d)
	// Publish before storing the record, because the member must stop taking part even if its disk hangs.
	if f.self.Served || d.original != "" {
		early := *next
		// New duplicates are reported only after they are stored, because an operator may then stop the member.
		early.duplicates = old.duplicates
		early.answering = old.answering
		k.state.Store(&early)
	}
	if k.floor = d.floor; d.original == "" {
		next.duplicates, next.answering = f.updateDuplicates(time.Now())
	}
	k.rec.Duplicates = next.duplicates
	k.updateRecord(f, d)
	k.state.Store(next)
	if d.verdict < Wait && !k.admitted {
		k.admitted = true
		close(k.open)
	}
	k.report(old.decision, d)
	return nil
}

// learnFromOwnSide adopts what other members of our side know, and this one may have missed.
func (k *Keeper) learnFromOwnSide(f facts) {
	own, _ := f.sides()
	found := map[uint64][]string{}
	for _, a := range own[1:] {
		c := a.Card
		if !f.evidence(a) || c.MemberId == f.self.MemberId {
			continue
		}
		if len(c.PeerUrls) > 0 && !slices.Contains(find(f.self.Members, c.MemberId).GetPeerURLs(), a.URL) {
			found[c.MemberId] = c.PeerUrls
		}
		if c.Origin != f.self.Origin {
			continue
		}
		k.complete(spansOf(c))
		if k.rec.Predecessor == nil {
			k.rec.Predecessor = c.Predecessor
		}
		for _, s := range c.Overruled {
			k.overrule(sideID{s.GetClusterId(), s.GetOrigin(), s.GetFork()})
		}
	}
	k.o.Found(found)
}

// forked returns the members of forks. Those that were known before remain until they answer otherwise.
func (f facts) forked(before map[uint64]bool) map[uint64]bool {
	now := map[uint64]bool{}
	maps.Copy(now, before)
	for _, a := range f.answers {
		if a.Card == nil || a.Card.Copy || a.Watched || !f.evidence(a) || a.Card.MemberId == f.self.MemberId {
			continue
		}
		if id, sameSide := f.sideOf(a.Card); sameSide {
			delete(now, a.Card.MemberId)
		} else if id.Fork != 0 && len(now) < maxCallers {
			now[a.Card.MemberId] = true
		}
	}
	return now
}

// updateRecord updates the record, and stores it if something important has changed. After a failure, the next round
// tries again.
func (k *Keeper) updateRecord(f facts, d decision) {
	r := &k.rec
	if k.admitted || d.verdict < Wait {
		r.Self = identityOf(f.self)
	}
	if r.Original != d.original && r.Rival == nil {
		r.Reason = ""
	}
	r.Original = d.original
	r.Presumed = d.presumed
	switch {
	case d.original != "":
		r.Floor = d.floor
		r.Reason = d.reason
	case d.verdict == Aside:
		r.Floor = d.floor
		if r.Rival == nil || d.rival.Confirmed && (!r.Rival.Confirmed || r.Rival.Card.Changes != d.rival.Card.Changes || !sameIdentity(r.Rival.Card, d.rival.Card)) {
			r.Rival = d.rival
			r.Reason = d.reason
		}
	case d.verdict == Join && (r.Floor != 0 || len(voters(f.self)) == 1 || f.self.Leader == 0 && time.Since(k.began) > startupGrace):
		if r.Floor == 0 || r.Rival != nil || r.Reason == "" {
			r.Rival = nil
			r.Floor = d.floor
			r.Reason = d.reason
		}
	case d.verdict == Wait:
		r.forgetRival(f)
	default:
		r.Rival = nil
		r.Floor = 0
		r.Reason = ""
	}
	// The end of the last span changes with each write, and follows from the WAL.
	if spans := k.list(); d.verdict == Aside {
		r.Spans = spans
	} else if k.admitted && len(spans) > 0 {
		last := &spans[len(spans)-1]
		last.Last = max(last.First, last.Sample)
		r.Spans = spans
	}
	k.save()
}

// save stores the record unless it is stored already, and reports whether it is stored now.
func (k *Keeper) save() bool {
	if k.rec.Choice = k.choice.Load(); reflect.DeepEqual(k.rec, k.stored) {
		return true
	}
	if err := store(k.o.FS, k.o.Dir, k.rec); err != nil {
		k.failures.Do(func() {
			k.o.Logger.Warn("cannot store what this member knows of its cluster; trying again", zap.Error(err))
		})
		return false
	}
	k.stored = k.rec
	return true
}

// overrulePending reports whether Overrule has left an order.
func (k *Keeper) overrulePending() bool {
	_, err := k.o.FS.Stat(filepath.Join(k.o.Dir, overruleFile))
	return err == nil
}

// applyOverrule carries out an order of Overrule, and reports whether it has done so. It deletes the order first, so
// that it never applies to a later rival.
func (k *Keeper) applyOverrule() bool {
	if k.admitted && !k.rec.holdsBack() || !k.overrulePending() {
		return false
	}
	if err := k.o.FS.Remove(filepath.Join(k.o.Dir, overruleFile)); err != nil {
		k.failures.Do(func() { k.o.Logger.Warn("cannot apply coordd overrule; trying again", zap.Error(err)) })
		return false
	}
	k.o.Logger.Warn("an operator has overruled this member", zap.String("reason", k.rec.Reason))
	k.choose()
	// The order makes this copy the member. It overrules neither a rival nor a floor.
	if k.rec.Original != "" {
		if k.rec.Original = ""; k.rec.Rival == nil {
			k.rec.Reason = ""
		}
		k.save()
		k.o.Chosen()
		return true
	}
	if k.rec.Rival != nil {
		f := k.facts(nil)
		id, _ := f.sideOf(k.rec.Rival.Card)
		k.overrule(id)
		k.rec.forgetRival(f)
	} else if k.rec.Floor != 0 {
		k.noFloor = true
		k.rec.Floor = 0
		k.rec.Reason = ""
		k.floor = 0
	}
	k.save()
	return true
}

func (k *Keeper) overrule(id sideID) {
	if all := k.rec.Overruled; !slices.Contains(all, id) {
		k.rec.Overruled = append(slices.Clone(all[max(0, len(all)+1-maxOverruled):]), id)
	}
}

// report logs a decision when it changes, and then from time to time.
func (k *Keeper) report(old, d decision) {
	lg := k.o.Logger
	if (old.verdict == Aside) != (d.verdict == Aside) || (old.alarm() == "") != (d.alarm() == "") {
		k.reminders = rate.Sometimes{Interval: k.reminders.Interval}
		if d.verdict != Aside && d.alarm() == "" {
			lg.Info("the conflict with another cluster has ended")
		}
	}
	switch {
	case d.verdict == Aside:
		var mismatch error // start scripts for etcd look for this text
		if d.rival != nil && !d.rival.Noted && d.rival.Card.GetClusterId() != k.o.Self().ClusterId {
			mismatch = errors.New("cluster ID mismatch")
		}
		k.reminders.Do(func() { lg.Error("this member stands aside", zap.String("reason", d.reason), zap.Error(mismatch)) })
	case d.alarm() != "":
		k.reminders.Do(func() { lg.Error("alarm SPLIT", zap.String("reason", d.alarm())) })
	case d.verdict != Serve && time.Since(k.began) > startupGrace && k.o.Self().Leader == 0:
		k.reminders.Do(func() { lg.Warn("this member waits for the others", zap.String("reason", d.reason)) })
	case d.notice != "":
		k.notices.Do(func() {
			lg.Warn("another cluster claims the place of this one; this member does not stand aside", zap.String("reason", d.notice))
		})
	}
}

// pause waits until the next round is due.
func (k *Keeper) pause(ctx context.Context) {
	begin, s := time.Now(), k.state.Load()
	// Waiting at least one tick limits the rate of the rounds that callers cause.
	wakeup.Sleep(ctx, k.o.Tick, nil)
	for tick := wakeup.Ticks(ctx, k.o.Tick); s.verdict != Wait; {
		settled, due := k.o.Settled(), idleTimeouts*k.o.ElectionTimeout
		if settled {
			k.settledAt = time.Now()
		}
		newTerm := len(k.stored.Spans) == 0 || k.stored.Spans[len(k.stored.Spans)-1].Term != k.tip().Term
		switch {
		case !settled && time.Since(k.settledAt) < k.o.ElectionTimeout:
			// Ask at once. A removed member may notice only that its connections end, and its clients wait until it
			// knows why.
			return
		case !settled || newTerm || s.decision != (decision{}) || s.answering > 0 || !k.removedAt.IsZero():
			due = k.o.ElectionTimeout
		}
		if time.Since(begin) >= due {
			return
		}
		select {
		case <-tick():
		case <-k.wake:
			return
		case <-ctx.Done():
			return
		}
	}
}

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

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/clock"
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
	// maxOverruled limits the overruled clusters that a member remembers. The oldest are dropped.
	maxOverruled = 16
)

// Options of a Detector. All fields are required.
type Options struct {
	// Name and DataDir identify this member in messages.
	Name, DataDir string
	FS            vfs.FS
	Dir           string // the member's directory
	Archive       string // the location of its archive, or ""; with one, the first decision waits for Detector.Noted

	Fresh     bool            // the log has no entries
	OwnID     bool            // the id was made together with the directory
	Listens   bool            // other members may know an address at which this one listens
	Committed []*raftpb.Entry // the position at which the log begins, and its committed entries

	// Self returns the peer info of this member, without the fields that Detector.Info sets.
	Self func() *peerpb.InfoResponse
	// Stored returns the peer URLs of a member in the data, or nil, and the number of changes of members. Unlike Self, it
	// is quick enough for each message of Raft.
	Stored func(id uint64) (peerURLs []string, changes uint64)
	// Position returns the end of the log of this member.
	Position func() *coorddpb.LogPosition
	// Quiet returns how long the peer listeners have been waiting for their first connection, or 0 after it.
	Quiet func() time.Duration
	// Settled reports whether this member has a leader and is connected to all others.
	Settled func() bool
	// Configured returns the addresses of members in the settings.
	Configured func(ctx context.Context) []Address
	// Ask returns the peer info of the member at an address.
	Ask func(ctx context.Context, to Address, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error)
	// Found is called with the peer URLs of the members of our side that have answered, by id.
	Found func(urls map[uint64][]string)
	// Chosen is called when an operator has made this copy the member.
	Chosen func()

	Tick, ElectionTimeout time.Duration
	Logger                *zap.Logger
}

// Detector repeats the decision for a running member. Any goroutine may call its methods.
type Detector struct {
	History
	o             Options
	process       uint64
	callers       callers
	seat          atomic.Pointer[seat]
	unseated      clock.Signal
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
	onlyNoted   bool            // see Detector.SplitNoted
	forked      map[uint64]bool // members whose messages are dropped
	configured  []string
	predecessor *peerpb.Predecessor
	overruled   []sideID
	duplicates  []duplicate
	answering   int // how many of the first duplicates have answered in the last round
}

// New returns a Detector with the record in o.Dir. It calls no function of o before Run or Info.
func New(o Options) (*Detector, error) {
	rec, err := load(o.FS, o.Dir)
	if err != nil {
		return nil, err
	}
	det := &Detector{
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
	det.choice.Store(rec.Choice)
	det.seat.Store(new(seat))
	det.seat.Load().held.Store(o.Fresh) // facts.withoutLog decides for it
	det.reminders.Interval = 30 * time.Second
	det.notices.Interval = time.Minute
	det.failures.Interval = time.Minute
	det.Commit(o.Committed)
	det.o.Committed = nil
	// The record may come from another copy of the directory than the WAL.
	if own := det.list(); !slices.ContainsFunc(rec.Spans, func(s span) bool { return slices.ContainsFunc(own, s.Contradicts) }) {
		det.learn(rec.Spans, det.tip().Last)
	}
	first := decision{verdict: Wait, reason: waitsFor("it asks the other members to which cluster they belong")}
	if (rec.Conflict != nil || rec.Original != "") && !det.overrulePending() {
		kind, reason := rec.explanation()
		first = decision{verdict: Quarantine, reason: problemOf(kind, reason, o.DataDir), original: rec.Original}
	}
	det.state.Store(&state{
		decision:    first,
		predecessor: rec.Predecessor,
		overruled:   rec.Overruled,
		duplicates:  rec.Duplicates,
	})
	return det, nil
}

// Verdict returns what the member must do now, and why.
func (det *Detector) Verdict() (Verdict, string) {
	s := det.state.Load()
	return s.verdict, s.reason.text
}

// Split returns a description of both sides while a conflicting cluster or a namesake serves beside ours, and otherwise
// "".
func (det *Detector) Split() string { return det.state.Load().alarm().text }

// SplitNamesake reports whether the result of Split rests only on a namesake.
func (det *Detector) SplitNamesake() bool {
	return det.state.Load().alarm().kind == advice.SplitByNamesake
}

// SplitNoted reports whether the result of Split rests only on a note in the archive.
func (det *Detector) SplitNoted() bool { return det.state.Load().onlyNoted }

// contested describes both sides while a conflicting cluster is active, but has neither quarantined this member nor
// raised the alarm. Without a leader, it also describes a successor at other addresses.
func (det *Detector) contested(s *state) problem {
	if s.verdict == Quarantine {
		return problem{}
	}
	if s.contested && !s.split.exists() {
		return s.notice
	}
	if later := det.describeLater(det.noted.Load()); later.exists() && det.Info().Leader == 0 {
		return later
	}
	return problem{}
}

// AddConflicts completes a report with the codes for a quarantine and the alarm, and with any other conflict.
func (det *Detector) AddConflicts(r *coorddpb.MemberReport) {
	s := det.state.Load()
	if s.verdict == Quarantine {
		r.AsideConflict = s.reason.toProto()
	}
	r.SplitConflict = s.alarm().toProto()
	contested := det.contested(s)
	r.Contested = contested.text
	r.ContestedConflict = contested.toProto()
}

// Foreign reports whether a peer info is that of a member of another side.
func (det *Detector) Foreign(c *peerpb.InfoResponse) bool {
	_, sameSide := facts{self: det.Info()}.sideOf(c)
	return !sameSide
}

// Removed reports whether Run has ended because the cluster has removed this member.
func (det *Detector) Removed() bool { return det.removed.Load() }

// Admitted returns a channel that is closed when the member may take part for the first time.
func (det *Detector) Admitted() <-chan struct{} { return det.open }

// Info returns what this member answers about itself.
func (det *Detector) Info() *peerpb.InfoResponse {
	c, s := det.o.Self(), det.state.Load()
	c.Process = det.process
	// A copy may have the settings of its source, which must not count as a claim to those addresses.
	if s.predecessor.GetCopyOf() == nil {
		c.Configured = s.configured
	}
	c.Predecessor = s.predecessor
	c.Spans = det.toProto()
	// Rules depend on Split, so a namesake does not set it.
	c.Aside = s.verdict == Quarantine
	c.Split = s.split.exists()
	c.Unused = c.Unused && s.predecessor == nil
	if c.Aside || s.forked[c.Leader] {
		c.Leader = 0
	}
	c.Served = c.Served && !c.Aside
	if c.Copy = s.original != ""; c.Copy {
		c.CopyDir = strings.ToValidUTF8(absolute(det.o.DataDir), "\uFFFD")
	}
	for _, id := range s.overruled {
		c.Overruled = append(c.Overruled, &peerpb.Side{ClusterId: id.Cluster, Origin: id.Origin, Fork: id.Fork})
	}
	return c
}

// Called records that a member with these peer URLs has called, see peer.Config.
func (det *Detector) Called(urls []string, accepted, verified bool) {
	for _, url := range urls {
		if det.callers.add(url, accepted, verified) || accepted {
			det.Wake()
		}
	}
}

// Wake makes the next round begin soon.
func (det *Detector) Wake() { clock.Wake(det.wake) }

// Run decides again and again until ctx ends. It returns an error for the verdict Leave.
func (det *Detector) Run(ctx context.Context) error {
	self := det.Info()
	listens := det.o.Listens && (len(voters(self)) == 1 || det.o.Fresh && self.Unused)
	if listens {
		// A caller that has connected while the member loaded its data gets the whole time to say who it is.
		clock.SleepOrWake(ctx, max(listenTime, 3*det.o.Tick)-det.o.Quiet(), nil)
	}
	for ctx.Err() == nil {
		det.applyOverrule()
		det.verifyLeader(ctx)
		answers := det.round(ctx)
		if det.updateListed(answers) || listens && det.hasUnaskedCaller(answers) {
			// Ask the addresses that the round has missed. A round with a silent address takes seconds, so callers may
			// have appeared meanwhile.
			answers = det.round(ctx)
		}
		listens = false
		det.awaitArchive(ctx, answers)
		if ctx.Err() != nil {
			break
		}
		// An order from the time of the round concerns the record as it still is. The answers may end the quarantine,
		// and the order would then give up the floor.
		if det.applyOverrule() {
			continue
		}
		det.reviewChoice(answers)
		if err := det.conclude(answers); err != nil {
			return err
		}
		det.pause(ctx)
	}
	return nil
}

// updateListed updates det.listed, the addresses that the cluster has stored for this member, and reports whether the
// round has missed one of them.
func (det *Detector) updateListed(answers []answer) bool {
	f := det.facts(answers)
	own, _ := f.sides()
	det.listed = f.storedURLs(own)
	return slices.ContainsFunc(det.listed, func(url string) bool {
		return !slices.Contains(f.self.PeerUrls, url) &&
			!clusterView(answers).has(func(a answer) bool { return a.URL == url })
	})
}

// hasUnaskedCaller reports whether there is a caller for which answers has no entry.
func (det *Detector) hasUnaskedCaller(answers []answer) bool {
	unasked := det.callers.all()
	for _, a := range answers {
		delete(unasked, a.URL)
	}
	return len(unasked) > 0
}

func (det *Detector) facts(answers []answer) facts {
	f := facts{
		self:       det.Info(),
		name:       det.o.Name,
		dir:        det.o.DataDir,
		archive:    det.o.Archive,
		fresh:      det.o.Fresh && !det.admitted,
		ownID:      det.o.OwnID,
		floor:      det.floor,
		conflict:   det.rec.Conflict,
		copyOf:     det.rec.Original,
		presumed:   det.rec.Presumed,
		duplicates: det.rec.Duplicates,
		overruled:  det.rec.Overruled,
		answers:    answers,
	}
	if noted := det.noted.Load(); noted != nil {
		return f.withSuccessors(*noted)
	}
	return f
}

// conclude decides, and publishes and stores the result.
func (det *Detector) conclude(answers []answer) error {
	det.learnFromOwnSide(det.facts(answers))
	f := det.facts(answers)
	d := decide(f)
	if d.verdict == Leave {
		if !f.fresh { // the others may have closed its connections before it got the entry with its removal
			det.rec.Removed = true
			det.save()
			det.removed.Store(true)
		}
		return d.reason.err(det.o.DataDir)
	}
	if slices.Contains(f.self.Removed, f.self.MemberId) {
		if det.removedAt.IsZero() {
			det.removedAt = time.Now()
		} else if time.Since(det.removedAt) > removalGrace*det.o.ElectionTimeout {
			det.removed.Store(true)
			return f.removed().err(det.o.DataDir)
		}
	}
	if det.noFloor && d.verdict == Join {
		d.verdict = Serve
		d.reason = problem{}
		d.floor = 0
	}
	if moved := det.updateSeat(f); moved.exists() && d.verdict < Wait {
		d.verdict = Join
		d.reason = moved
	}
	old := det.state.Load()
	next := &state{
		decision:    d,
		forked:      f.forked(old.forked),
		configured:  old.configured,
		predecessor: det.rec.Predecessor,
		overruled:   det.rec.Overruled,
	}
	next.onlyNoted = f.onlyNoted(d)
	// Publish before storing the record, because the member must stop taking part even if its disk hangs.
	if f.self.Served || d.original != "" {
		early := *next
		// New duplicates are reported only after they are stored, because an operator may then stop the member.
		early.duplicates = old.duplicates
		early.answering = old.answering
		det.state.Store(&early)
	}
	if det.floor = d.floor; d.original == "" {
		next.duplicates, next.answering = f.updateDuplicates(time.Now())
	}
	det.rec.Duplicates = next.duplicates
	det.updateRecord(f, d)
	det.state.Store(next)
	if d.verdict < Wait && !det.admitted {
		det.admitted = true
		close(det.open)
		if !det.Seated() {
			det.Wake() // the next round asks for a mark
		}
	}
	det.report(old.decision, d)
	return nil
}

// learnFromOwnSide adopts what other members of our side know, and this one may have missed.
func (det *Detector) learnFromOwnSide(f facts) {
	own, _ := f.sides()
	found := map[uint64][]string{}
	for _, a := range own[1:] {
		c := a.Info
		if !f.evidence(a) || c.MemberId == f.self.MemberId {
			continue
		}
		if len(c.PeerUrls) > 0 && !slices.Contains(find(f.self.Members, c.MemberId).GetPeerURLs(), a.URL) {
			found[c.MemberId] = c.PeerUrls
		}
		if c.Origin != f.self.Origin {
			continue
		}
		det.complete(lineage.SpansOf(c))
		if det.rec.Predecessor == nil {
			det.rec.Predecessor = c.Predecessor
		}
		for _, s := range c.Overruled {
			det.overrule(sideID{s.GetClusterId(), s.GetOrigin(), s.GetFork()})
		}
	}
	det.o.Found(found)
}

// forked returns the members of forks. Those that were known before remain until they answer otherwise.
func (f facts) forked(before map[uint64]bool) map[uint64]bool {
	now := map[uint64]bool{}
	maps.Copy(now, before)
	for _, a := range f.answers {
		if a.Info == nil || a.Info.Copy || a.Watched || !f.evidence(a) || a.Info.MemberId == f.self.MemberId {
			continue
		}
		if id, sameSide := f.sideOf(a.Info); sameSide {
			delete(now, a.Info.MemberId)
		} else if id.Fork != 0 && len(now) < maxCallers {
			now[a.Info.MemberId] = true
		}
	}
	return now
}

// updateRecord updates the record, and stores it if something important has changed. After a failure, the next round
// tries again.
func (det *Detector) updateRecord(f facts, d decision) {
	r := &det.rec
	if det.admitted || d.verdict < Wait {
		r.Self = identityOf(f.self)
	}
	if r.Original != d.original && r.Conflict == nil {
		r.explain(problem{})
	}
	r.Original = d.original
	r.Presumed = d.presumed
	switch {
	case d.original != "":
		r.Floor = d.floor
		r.explain(d.reason)
	case d.verdict == Quarantine:
		r.Floor = d.floor
		if r.Conflict == nil ||
			d.conflict.Confirmed &&
				(!r.Conflict.Confirmed ||
					r.Conflict.Info.Changes != d.conflict.Info.Changes ||
					!sameIdentity(r.Conflict.Info, d.conflict.Info)) {
			r.Conflict = d.conflict
			r.explain(d.reason)
		} else if r.Kind != d.reason.kind && sameIdentity(r.Conflict.Info, d.conflict.Info) {
			r.explain(d.reason)
		}
	case d.reason.kind == advice.VoterMoved:
		r.Conflict = nil
		r.Floor = d.floor
		r.explain(d.reason)
	case d.verdict == Join &&
		(r.Floor != 0 || len(voters(f.self)) == 1 || f.self.Leader == 0 && time.Since(det.began) > startupGrace):
		if r.Floor == 0 || r.Conflict != nil || r.Reason == "" || r.moved() {
			r.Conflict = nil
			r.Floor = d.floor
			r.explain(d.reason)
		}
	case d.verdict == Wait:
		r.forgetConflict(f)
	default:
		r.Conflict = nil
		r.Floor = 0
		r.explain(problem{})
	}
	// The end of the last span changes with each write, and follows from the WAL.
	if spans := det.list(); d.verdict == Quarantine {
		r.Spans = spans
	} else if det.admitted && len(spans) > 0 {
		last := &spans[len(spans)-1]
		last.Last = max(last.First, last.Sample)
		r.Spans = spans
	}
	det.save()
}

// save stores the record unless it is stored already, and reports whether it is stored now.
func (det *Detector) save() bool {
	if det.rec.Choice = det.choice.Load(); reflect.DeepEqual(det.rec, det.stored) {
		return true
	}
	if err := store(det.o.FS, det.o.Dir, det.rec); err != nil {
		det.failures.Do(func() {
			det.o.Logger.Warn("cannot store what this member knows of its cluster; trying again", zap.Error(err))
		})
		return false
	}
	det.stored = det.rec
	return true
}

// overrulePending reports whether Overrule has left an order.
func (det *Detector) overrulePending() bool {
	_, err := det.o.FS.Stat(filepath.Join(det.o.Dir, overruleFile))
	return err == nil
}

// applyOverrule carries out an order of Overrule, and reports whether it has done so. It deletes the order first, so
// that it never applies to a later conflicting cluster.
func (det *Detector) applyOverrule() bool {
	if det.admitted && !det.rec.overrulable() || !det.overrulePending() {
		return false
	}
	if err := det.o.FS.Remove(filepath.Join(det.o.Dir, overruleFile)); err != nil {
		det.failures.Do(func() { det.o.Logger.Warn("cannot apply coordd overrule; trying again", zap.Error(err)) })
		return false
	}
	det.o.Logger.Warn("an operator has overruled this member", zap.String("reason", det.rec.Reason))
	det.choose()
	// The order makes this copy the member. It overrules neither a conflicting cluster nor a floor.
	if det.rec.Original != "" {
		if det.rec.Original = ""; det.rec.Conflict == nil {
			det.rec.explain(problem{})
		}
		det.save()
		det.o.Chosen()
		return true
	}
	if det.rec.Conflict != nil {
		f := det.facts(nil)
		id, _ := f.sideOf(det.rec.Conflict.Info)
		det.overrule(id)
		det.rec.forgetConflict(f)
	} else if det.rec.moved() {
		det.seat.Load().held.Store(true)
		det.rec.forgetConflict(det.facts(nil))
	} else if det.rec.Floor != 0 {
		det.noFloor = true
		det.rec.Floor = 0
		det.rec.explain(problem{})
		det.floor = 0
	}
	det.save()
	return true
}

func (det *Detector) overrule(id sideID) {
	if all := det.rec.Overruled; !slices.Contains(all, id) {
		det.rec.Overruled = append(slices.Clone(all[max(0, len(all)+1-maxOverruled):]), id)
	}
}

// report logs a decision when it changes, and then from time to time.
func (det *Detector) report(old, d decision) {
	lg := det.o.Logger
	if (old.verdict == Quarantine) != (d.verdict == Quarantine) || old.alarm().exists() != d.alarm().exists() {
		det.reminders = rate.Sometimes{Interval: det.reminders.Interval}
		if d.verdict != Quarantine && !d.alarm().exists() {
			lg.Info("the conflict with another cluster has ended")
		}
	}
	switch {
	case d.verdict == Quarantine:
		var mismatch error // start scripts for etcd look for this text
		if d.conflict != nil && !d.conflict.Noted && d.conflict.Info.GetClusterId() != det.o.Self().ClusterId {
			mismatch = errors.New("cluster ID mismatch")
		}
		det.reminders.Do(func() {
			lg.Error("this member stands aside", zap.String("reason", d.reason.text), zap.Error(mismatch))
		})
	case d.alarm().exists():
		det.reminders.Do(func() { lg.Error("alarm SPLIT", zap.String("reason", d.alarm().text)) })
	case d.verdict != Serve && time.Since(det.began) > startupGrace && det.o.Self().Leader == 0:
		det.reminders.Do(func() { lg.Warn("this member waits for the others", zap.String("reason", d.reason.text)) })
	case d.notice.exists():
		det.notices.Do(func() {
			lg.Warn("another cluster claims the place of this one; this member does not stand aside", zap.String("reason", d.notice.text))
		})
	}
}

// pause waits until the next round is due.
func (det *Detector) pause(ctx context.Context) {
	begin, s := time.Now(), det.state.Load()
	// Waiting at least one tick limits the rate of the rounds that callers cause.
	clock.SleepOrWake(ctx, det.o.Tick, nil)
	for tick := clock.Ticks(ctx, det.o.Tick); s.verdict != Wait; {
		settled, due := det.o.Settled(), idleTimeouts*det.o.ElectionTimeout
		if settled {
			det.settledAt = time.Now()
		}
		newTerm := len(det.stored.Spans) == 0 || det.stored.Spans[len(det.stored.Spans)-1].Term != det.tip().Term
		switch {
		case !settled && time.Since(det.settledAt) < det.o.ElectionTimeout:
			// Ask at once. A removed member may notice only that its connections end, and its clients wait until it
			// knows why.
			return
		case !settled || !det.Seated() || newTerm || s.decision != (decision{}) || s.answering > 0 || !det.removedAt.IsZero():
			due = det.o.ElectionTimeout
		}
		if time.Since(begin) >= due {
			return
		}
		select {
		case <-tick():
		case <-det.wake:
			return
		case <-ctx.Done():
			return
		}
	}
}

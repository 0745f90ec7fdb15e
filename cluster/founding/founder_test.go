package founding

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/member"
)

var errLost = errors.New("lost")

// world is a virtual network of machines. Each machine has one address and, at a time, one disk and at
// most one process.
type world struct {
	t       failer
	expect  int
	rng     *rand.Rand // nil when the faults are over
	sites   []*site
	ids     member.ID
	lost    int // number of disks that were taken out
	old     []sent
	void    map[member.ID]bool    // records that a member has declared void
	started map[member.ID]*record // records of which a member has started Raft
}

// failer is the part of a test that a world uses.
type failer interface {
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// sent is a question that was sent before and may arrive again.
type sent struct {
	from *founder
	call call
}

// disk is a data directory.
type disk struct {
	state   []byte    // of package founding; nil if the disk is blank
	cluster member.ID // the cluster whose data the disk contains
	record  bool      // the member is a founder of the cluster
}

type site struct {
	w       *world
	url     string
	disk    *disk
	attic   []*disk
	sees    []string // addresses that the settings and DNS return
	founder *founder // nil while the process is down, or belongs to a cluster
	calls   []call   // of the current round, without an answer
	round   bool
	off     bool
	fail    int // 1: the next Save fails; 2: it fails after it has stored the state
}

func newWorld(t failer, sites, expect int) *world {
	w := &world{t: t, expect: expect, void: map[member.ID]bool{}, started: map[member.ID]*record{}}
	for i := range sites {
		w.sites = append(w.sites, &site{w: w, url: fmt.Sprintf("http://m%d", i), disk: &disk{}})
	}
	for _, s := range w.sites {
		s.sees = w.urls()
	}
	return w
}

func (w *world) urls() (all []string) {
	for _, s := range w.sites {
		all = append(all, s.url)
	}
	return all
}

func (w *world) newID() member.ID {
	w.ids++
	return member.ID(uint64(w.ids)*0x9e3779b97f4a7c15 | 1) // in no order
}

// state returns the stored state of a disk.
func (d *disk) decode() state {
	if d.state == nil {
		return state{}
	}
	s, err := decode(d.state)
	if err != nil {
		panic(err)
	}
	return s
}

// boot starts the process, unless the disk has data of a cluster.
func (s *site) boot() {
	s.founder, s.calls, s.round, s.fail = nil, nil, false, 0
	if s.disk.cluster != 0 {
		return
	}
	d := s.disk
	f, err := newFounder(d.decode(), options{PeerURLs: []string{s.url}, Expect: s.w.expect, NewID: s.w.newID, Save: func(next state) error {
		fail := s.fail
		s.fail = 0
		if fail == 1 {
			return errLost
		}
		if was := d.decode(); was.Record != nil && !was.Founded && next.Record == nil && next.ID == was.ID {
			s.w.declareVoid(was.Record)
		}
		d.state = next.encode()
		if fail == 2 {
			return errLost
		}
		return nil
	}})
	if err != nil {
		s.w.t.Fatal(err)
	}
	s.founder = f
	s.settle(nil)
}

// settle acts on the result of a call of the founder.
func (s *site) settle(err error) {
	if err != nil { // the process crashes
		s.boot()
		return
	}
	if r := s.founder.founded(); r != nil {
		s.w.start(s, r)
	}
}

func (w *world) declareVoid(r *record) {
	w.void[r.Cluster] = true
	if w.started[r.Cluster] != nil {
		w.t.Fatalf("record %v is void, but a member has started Raft for it", r.Cluster)
	}
}

// start starts Raft on a founding member.
func (w *world) start(s *site, r *record) {
	if w.void[r.Cluster] {
		w.t.Fatalf("%s starts Raft for the void record %v", s.url, r.Cluster)
	}
	for _, other := range w.started {
		for _, m := range r.Members {
			if other.Cluster != r.Cluster && other.rank(m.ID) >= 0 {
				w.t.Fatalf("member %v has founded two clusters", m.ID)
			}
		}
	}
	if len(r.Members) != w.expect {
		w.t.Fatalf("%d members found a cluster", len(r.Members))
	}
	w.started[r.Cluster] = r
	s.disk.cluster, s.disk.record = r.Cluster, true
	s.founder = nil
	s.off = w.rng != nil && w.rng.IntN(3) == 0 // before the others learn the outcome
}

// leader returns the URL of a running founder if the founders that run are a majority.
func (w *world) leader(cluster member.ID) []string {
	var running []string
	for _, s := range w.sites {
		if s.disk.cluster == cluster && s.disk.record {
			running = append(running, s.url)
		}
	}
	if len(running) > w.expect/2 {
		return running[:1]
	}
	return nil
}

// ask delivers a question.
func (w *world) ask(c call) (answer, error) {
	s := w.sites[slices.Index(w.urls(), c.URL)]
	if s.off {
		return answer{}, errLost
	}
	if s.founder == nil {
		me := s.disk.decode()
		return answer{Member: candidate{ID: me.ID, Turn: me.Turn, PeerURLs: []string{s.url}}, Cluster: s.disk.cluster, Leader: w.leader(s.disk.cluster)}, nil
	}
	f := s.founder
	a, err := f.answer(c.Question)
	if a.Void {
		w.declareVoid(c.Question.Record)
	}
	s.settle(err)
	return a, err
}

// proceed takes the next step of a site. fate decides what happens to its next message.
func (s *site) proceed(fate int) {
	f := s.founder
	switch {
	case f == nil || s.off:
	case !s.round:
		s.calls, s.round = f.begin(s.sees), true
	case len(s.calls) > 0:
		c := s.calls[0]
		s.calls = s.calls[1:]
		s.w.old = append(s.w.old, sent{f, c})
		a, err := answer{}, errLost
		if fate != 1 {
			a, err = s.w.ask(c)
		}
		if fate == 2 {
			a, err = answer{}, errLost
		}
		if s.founder == f { // otherwise it has asked itself and crashed
			s.settle(f.hear(c, a, err))
		}
	default:
		s.round = false
		if err := f.end(); err != nil || f.founded() != nil {
			s.settle(err)
		} else if c := f.join(); c != nil && s.w.leader(c.ID) != nil && fate == 0 {
			s.disk.cluster, s.founder = c.ID, nil
		}
	}
}

// again delivers an old question once more, and its answer if the process that has asked still runs.
func (w *world) again(i int) {
	x := w.old[i]
	a, err := w.ask(x.call)
	for _, s := range w.sites {
		if s.founder == x.from && err == nil {
			s.settle(x.from.hear(x.call, a, nil))
			return
		}
	}
}

// swap replaces the disk by a blank one, or by one that was taken out before.
func (s *site) swap(i int) {
	if s.disk.state != nil {
		s.attic = append(s.attic, s.disk)
	}
	s.w.lost++
	if i < len(s.attic) {
		s.disk = s.attic[i]
		s.attic = slices.Delete(s.attic, i, i+1)
	} else {
		s.disk = &disk{}
	}
	s.boot()
}

// rendered returns a value as JSON, to compare it.
func rendered(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// TestFaults checks the outcome of records while messages are lost, repeated and delayed, processes
// crash, machines are off, disks are exchanged, and members see different addresses. Afterwards all members must belong
// to one cluster, unless the disks of a majority were exchanged.
func TestFaults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		expect := rapid.IntRange(1, 5).Draw(t, "expect")
		more := 0 // with twice as many members, two groups that do not see each other found two clusters
		if expect > 1 {
			more = rapid.SampledFrom([]int{0, 0, 0, 1}).Draw(t, "more")
		}
		disks := rapid.SampledFrom([]int{0, 1, 100}).Draw(t, "disks")
		steps := rapid.IntRange(0, 3000).Draw(t, "steps")
		faults := rapid.SampledFrom([]int{20, 100, 1000}).Draw(t, "steps between faults")
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		w := newWorld(t, expect+more, expect)
		w.rng = rng
		for _, s := range w.sites {
			s.boot()
		}
		for range steps {
			s := w.sites[rng.IntN(len(w.sites))]
			switch x := rng.IntN(faults); {
			case x == 1:
				s.boot()
			case x == 2:
				s.fail = 1 + rng.IntN(2)
			case x == 3 && disks > w.lost:
				s.swap(rng.IntN(3))
			case x == 4:
				s.sees = nil
				for _, i := range rng.Perm(len(w.sites))[rng.IntN(len(w.sites)):] {
					s.sees = append(s.sees, w.sites[i].url)
				}
			case x < 7:
				s.off = !s.off
			case x < 10 && len(w.old) > 0:
				w.again(rng.IntN(len(w.old)))
			case x < 13:
				s.proceed(1 + rng.IntN(2))
			default:
				s.proceed(0)
			}
		}
		w.heal()
	})
}

// heal ends all faults and checks that the members agree.
func (w *world) heal() {
	w.rng = nil
	for _, s := range w.sites {
		s.sees, s.off, s.fail = w.urls(), false, 0
	}
	for range 5000 {
		if !slices.ContainsFunc(w.sites, func(s *site) bool { return s.founder != nil }) {
			break
		}
		for _, s := range w.sites {
			s.proceed(0)
		}
	}
	stuck := 2*w.lost >= w.expect || len(w.sites) > w.expect && len(w.started) == 0
	for _, s := range w.sites {
		switch {
		case s.founder != nil && !stuck:
			w.t.Fatalf("%s belongs to no cluster: %s", s.url, s.founder.problem)
		case s.founder != nil && s.founder.problem == "":
			w.t.Fatalf("%s waits without a reason", s.url)
		case s.founder == nil && !stuck && s.disk.cluster != w.sites[0].disk.cluster:
			w.t.Fatal("there are two clusters")
		}
	}
}

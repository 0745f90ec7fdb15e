package sim

import (
	"context"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/server"
)

// careless is a cluster with --backup-restore, whose operator makes mistakes with its archive.
type careless struct {
	*archiving
	voters   []*member
	machines []*machine // of the voters
	origin   uint64
	others   []*cluster // that use an archive of this one, in networks of their own
	keys     byte       // number of the newest key
}

// machine is what a member has of the archive.
type machine struct {
	mounted atomic.Pointer[bucket]
	// Only the operator uses the fields below. They count from the next call of setUp.
	key   byte // for which it encrypts, and its only identity
	noURL bool
}

// Careless runs the drill of mistakes with the archive for a seed. It must be called in a testing/synctest bubble.
func Careless(seed uint64, dir string) *Result {
	drawYear(seed)
	rng := rand.New(rand.NewPCG(seed, 21))
	s := newShape(rng, 3)
	s.batch, s.slowFiles, s.slowDisk, s.priorities = 150*time.Millisecond, 0, s.slowDisk/4, false
	if rng.IntN(3) == 0 {
		s.members = 1
	}
	c, err := newCluster(seed, s, dir)
	if err != nil {
		return &Result{Violations: []Violation{{What: err.Error()}}, Report: err.Error()}
	}
	u := &careless{archiving: &archiving{drill: &drill{cluster: c, rng: rng, dir: dir, way: way{join: true}}}, voters: c.all(), keys: 1}
	u.bucket = u.newBucket()
	for _, m := range u.voters {
		u.machines = append(u.machines, &machine{key: u.keys})
		u.machines[m.i].mounted.Store(u.bucket)
		u.machines[m.i].setUp(u.drill, m, u.voters, nil)
	}
	if u.boot(u.voters...); u.awaitGood() {
		u.run(archiveMistakes[seed%uint64(len(archiveMistakes))], archiveMistakes[rng.IntN(len(archiveMistakes))])
	}
	u.stopOthers()
	c.close()
	r := &Result{Stats: Stats{Rare: c.stats.Rare, Starts: c.stats.Starts, Virtual: c.now()}, Violations: c.violations}
	if c.failed() {
		r.Report = fmt.Sprintf("careless operator of seed %d: %d voters\n\nviolations:\n  %s\n\nevents:\n%s",
			seed, s.members, c.violations[0].What, c.timeline.between(0, c.violations[0].At, 300))
	}
	return r
}

// run makes mistakes, checks the verdict after each, and then loses all voters.
func (u *careless) run(mistakes ...archiveMistake) {
	u.origin = u.voters[0].running().Origin()
	u.changeFor(time.Second)
	good := false
	for _, mistake := range mistakes[:1+u.rng.IntN(len(mistakes))] {
		u.timeline.add("fault", "the operator %s", mistake.name)
		if mistake.make(u); u.rng.IntN(3) == 0 {
			u.lead(u.anyVoter())
		}
		if u.rng.IntN(2) == 0 {
			u.changeFor(time.Second / 2)
		}
		time.Sleep(2 * review)
		if good = u.checkVerdict(); !good && u.curable() {
			good = u.awaitGood() && u.checkVerdict()
		}
		if u.failed() {
			return
		}
	}
	u.autoRestore(good)
}

func (u *careless) newBucket() *bucket {
	return &bucket{c: u.cluster, rng: rand.New(rand.NewPCG(u.rng.Uint64(), 22)), objects: map[string][]byte{}}
}

func (u *careless) anyVoter() *member { return u.voters[u.rng.IntN(len(u.voters))] }

// setUp gives a member of a drill the flags of the machine. change may be nil.
func (x *machine) setUp(d *drill, m *member, founders []*member, change func(*server.Config)) {
	d.setFlags(m, founders, true)
	m.set(func() {
		others, key, noURL := m.flags, x.key, x.noURL
		m.flags = func(cfg *server.Config) {
			life := m.lives
			alive := func() (ok bool) {
				m.set(func() { ok = m.lives == life })
				return ok
			}
			if others(cfg); !noURL {
				cfg.Archive.Archive, cfg.Archive.Review, cfg.Archive.Restore = sealed(mountLink{x, alive}, key), review, true
			}
			if change != nil {
				change(cfg)
			}
		}
	})
}

// restart restarts a voter with the flags of its machine.
func (u *careless) restart(m *member) {
	u.machines[m.i].setUp(u.drill, m, u.voters, nil)
	u.crash(m)
	u.revive(m)
	u.awaitReady(m)
}

func (u *careless) awaitReady(m *member) {
	if !u.await(recovery, func() bool { n, _ := m.serving(); return n != nil }) {
		u.violate("%s does not become ready", m.name)
	}
}

// lead makes a voter the leader.
func (u *careless) lead(m *member) {
	u.insist("move the leader", func(ctx context.Context, n *server.Node) error {
		if to := m.running(); to != nil && to != n {
			return n.MoveLeader(ctx, to.ID())
		}
		return nil
	})
}

// anyKey is the identity of all keys.
const anyKey = 0

// sealed returns an archive whose bodies begin with the number of a key, and can only be read with that.
func sealed(s archive.Store, key byte) *archive.Archive {
	return &archive.Archive{
		Store: s, Location: "bucket", Recipients: uint32(key),
		Encrypt: func(w io.Writer) (io.WriteCloser, error) {
			_, err := w.Write([]byte{key})
			return struct {
				io.Writer
				io.Closer
			}{w, io.NopCloser(nil)}, err
		},
		Decrypt: func(r io.Reader) (io.Reader, error) {
			var used [1]byte
			if _, err := io.ReadFull(r, used[:]); err != nil || used[0] == key || key == anyKey {
				return r, err
			}
			return nil, fmt.Errorf("%w for key %d, not %d", archive.ErrEncrypted, used[0], key)
		},
	}
}

// mountLink is the [archive.Store] that a machine has mounted at the time of each call.
type mountLink struct {
	*machine
	alive func() bool // see bucketLink
}

func (l mountLink) now() bucketLink { return bucketLink{l.mounted.Load(), l.alive} }

func (l mountLink) Put(ctx context.Context, name string, data io.Reader, size int64) error {
	return l.now().Put(ctx, name, data, size)
}

func (l mountLink) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return l.now().Get(ctx, name)
}

func (l mountLink) List(ctx context.Context, folder, after string) iter.Seq2[archive.Object, error] {
	return l.now().List(ctx, folder, after)
}

func (l mountLink) Delete(ctx context.Context, name string) error { return l.now().Delete(ctx, name) }

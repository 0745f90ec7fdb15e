package damage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	// probes is the number of random calls after a harm, before all data are read.
	probes = 24
	// ballast is the number of values of 1 MiB with which a member saves its index.
	ballast = 65
	// lastWrites is the number of small puts before a harm of the WAL. They fill more than its end.
	lastWrites = 12
	// singleLimit is how long a single member may run without being ready, before it counts as stopped.
	singleLimit = 10 * time.Second
)

type member struct {
	*cluster.Member
	conn      *grpc.ClientConn
	exits     int       // by itself, during this fault
	restartAt time.Time // zero unless the supervisor is about to start it
}

// site is a cluster with its client and its supervisor.
type site struct {
	client
	members []*member
	victim  *member
	large   bool
}

// newSite starts a cluster, and fills it.
func newSite(t *testing.T, p plan) *site {
	args := []string{"--heartbeat-interval=30", "--election-timeout=300", "--backend-batch-interval=10ms"}
	if p.shortWAL {
		args = append(args, "--snapshot-count=50", "--snapshot-catchup-entries=20")
	}
	s := &site{large: p.large}
	s.client = client{ctx: t.Context(), rng: rand.New(rand.NewPCG(p.seed, ^uint64(p.number))), model: model{{}, {keys: state{}}}}
	c := cluster.New(t, p.members, args...)
	for _, m := range c.Members {
		conn := must.Get(grpc.NewClient(strings.TrimPrefix(m.ClientURL, "http://"),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.2, MaxDelay: 200 * time.Millisecond},
				MinConnectTimeout: callLimit,
			})))(t)
		t.Cleanup(func() { _ = conn.Close() }) // no call is open
		s.members = append(s.members, &member{Member: m, conn: conn})
	}
	c.AwaitLevel(t)
	must.OK(t, s.fill(s.members[0].conn))
	return s
}

func (s *site) fill(conn *grpc.ClientConn) error {
	auth := pb.NewAuthClient(conn)
	steps := []func() error{
		func() error {
			ctx, cancel := s.limit()
			defer cancel()
			_, role := auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: account})
			_, user := auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: account, Options: &authpb.UserAddOptions{NoPassword: true}})
			if role != nil && !is(role, rpctypes.ErrGRPCRoleAlreadyExist) || user != nil && !is(user, rpctypes.ErrGRPCUserAlreadyExist) {
				return errors.Join(role, user)
			}
			_, role = auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: account, Perm: permission})
			_, user = auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: account, Role: account})
			return errors.Join(role, user)
		},
		func() error { return s.grant(conn) },
		func() error { return s.grant(conn) },
	}
	if s.large {
		value := s.text(1 << 20)
		for i := range ballast {
			steps = append(steps, func() error { return s.put(conn, &pb.PutRequest{Key: ballastKey(i), Value: value}) })
		}
	}
	for i := range keyCount {
		steps = append(steps, func() error { return s.put(conn, &pb.PutRequest{Key: keyName(i), Value: s.text(200)}) })
	}
	if s.large { // so that no watch begins among the ballast
		steps = append(steps, func() error { return s.compact(conn, s.model.rev()) })
	}
	for _, step := range steps {
		if err := s.until(step); err != nil {
			return err
		}
	}
	return nil
}

func ballastKey(i int) []byte { return fmt.Appendf(nil, "z/%02d", i) }

// ended returns a violation unless the process of m has ended in an orderly way.
func (m *member) ended(state *os.ProcessState) error {
	if err := cluster.Crash(m.Log()); err != nil {
		return violated("crash", "%s: %.600v", m.Name, err)
	}
	if !state.Exited() {
		return violated("crash", "%s: %v", m.Name, state)
	}
	return nil
}

// supervise starts the harmed member again if it has exited with an error, after a growing pause.
func (s *site) supervise() error {
	for _, m := range s.members {
		if m.Running() {
			continue
		}
		if m.restartAt.IsZero() {
			state := m.AwaitEnd(*limitFlag)
			if err := m.ended(state); err != nil {
				return err
			}
			if m != s.victim || state.Success() {
				return violated("wrong exit", "%s has ended with %v", m.Name, state)
			}
			m.Kill()
			m.restartAt = time.Now().Add(time.Duration(m.exits*m.exits) * 50 * time.Millisecond)
			m.exits++
		}
		if !time.Now().Before(m.restartAt) {
			if err := m.start(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *member) start() error {
	m.restartAt = time.Time{}
	if err := m.Start(); err != nil {
		return violated("error of the test", "%v", err)
	}
	return nil
}

// stop ends the process of m with SIGKILL or SIGTERM, unless it has ended by itself.
func (m *member) stop(kill bool) error {
	defer m.Kill()
	if m.Pid() == 0 {
		return nil
	}
	signal := syscall.SIGTERM
	if kill {
		signal = syscall.SIGKILL
	}
	m.Signal(signal)
	state := m.AwaitEnd(*limitFlag)
	if state == nil {
		return violated("hang", "%s still runs %v after SIGTERM", m.Name, *limitFlag)
	}
	if state.Sys().(syscall.WaitStatus).Signal() == signal {
		return nil
	}
	return m.ended(state)
}

// errGivenUp ends the wait for a single member.
var errGivenUp = errors.New("the single member does not serve")

// until supervises the members and calls try, until that returns nil, errGivenUp or a violation.
func (s *site) until(try func() error) error {
	var result error
	err := cluster.Poll(s.ctx, *limitFlag, func() error {
		if result = s.supervise(); result == nil {
			result = try()
		}
		if isViolation(result) || errors.Is(result, errGivenUp) {
			return nil
		}
		return result
	})
	if err != nil {
		return violated("no service", "%v", err)
	}
	return result
}

// writer returns a connection for a write. The harmed member also applies writes of other members.
func (s *site) writer() *grpc.ClientConn {
	if s.oneIn(3) {
		return pick(s.rng, s.members).conn
	}
	return s.victim.conn
}

// work makes random writes before a harm, and returns images of the files from that time.
func (s *site) work(p plan) (earlier []image, err error) {
	const writes = 48
	count := writes
	if p.file == "wal" {
		count += lastWrites
	}
	for i := range count {
		if p.kind == "earlier" && (i == 0 || !s.large && (i%8 == 7 || i >= count-3)) {
			im, err := readImage(s.victim.Dir, p.file)
			if err != nil {
				return nil, err
			}
			earlier = append(earlier, im)
		}
		err := s.until(func() error {
			if i >= writes {
				return s.put(s.victim.conn, &pb.PutRequest{Key: s.key(), Value: s.text(60)})
			}
			return s.write(s.writer())
		})
		if err != nil {
			return nil, err
		}
	}
	if earlier == nil {
		earlier = []image{nil}
	}
	return earlier, s.until(func() error { return s.catchUp(s.victim.conn) })
}

// strike harms a file. A running member is paused meanwhile, so that the bytes stay in use.
func (s *site) strike(p plan, earlier []image) error {
	m := s.victim
	for {
		if s.large {
			err := s.until(func() error { _, err := os.Stat(filepath.Join(m.Dir, "member/snap/db.index")); return err })
			if err != nil {
				return err
			}
		}
		if p.moment == "running" {
			m.Pause()
		} else if err := m.stop(p.moment == "killed"); err != nil {
			return err
		}
		now, err := readImage(m.Dir, p.file)
		missed := s.large && len(now) == 0 // the member has just removed an outdated index
		if err == nil && !missed {
			if s.focus, err = aim(s.rng, p.kind, now, earlier, s.model.now()); err == nil {
				err = s.focus.apply(m.Dir)
			}
		}
		if m.Resume(); p.moment != "running" {
			err = errors.Join(err, m.start())
		}
		if err != nil || !missed {
			return err
		}
	}
}

// use makes random calls at the harmed member, until all members have served all data. It returns
// errGivenUp if a single member does not.
func (s *site) use(calls int, live *watcher) error {
	m, single, began := s.victim, len(s.members) == 1, time.Now()
	exits, failures := m.exits, 0
	try := func() error {
		if s.mayLose > 0 {
			if err := s.catchUp(m.conn); err != nil {
				return err
			}
		}
		for ; calls > 0; calls-- {
			var err error
			if s.oneIn(2) {
				err = s.read(m.conn)
			} else {
				err = s.write(s.writer())
			}
			if err != nil {
				return err
			}
		}
		if w := live; w != nil {
			live = nil
			if err := s.drain(w); isViolation(err) {
				return err
			}
		}
		if err := s.catchUp(m.conn); err != nil {
			return err
		}
		for i := 0; s.large && i < ballast; i++ {
			// The values are read only if the harm was aimed at one of their rows.
			if err := s.get(m.conn, &pb.RangeRequest{Key: ballastKey(i), KeysOnly: !strings.HasPrefix(s.focus.key, "z/")}); err != nil {
				return err
			}
		}
		return s.checkCluster()
	}
	err := s.until(func() error {
		err := try()
		if err == nil || isViolation(err) || !single {
			return err
		}
		if m.WaitReady(0) == nil {
			failures++
		}
		if m.exits > exits+1 || failures > probes || time.Since(began) > min(singleLimit, *limitFlag/2) {
			return errGivenUp
		}
		return err
	})
	if live != nil && errors.Is(err, errGivenUp) {
		if err := s.drain(live); isViolation(err) {
			return err
		}
	}
	return err
}

// checkMembers returns nil if m lists all members as voters, and no others.
func (s *site) checkMembers(m *member) error {
	ctx, cancel := s.limit()
	defer cancel()
	resp, err := pb.NewClusterClient(m.conn).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
	if err != nil {
		return err
	}
	var got, want []string
	for _, m := range resp.Members {
		got = append(got, fmt.Sprintf("%s %s learner=%t", m.Name, m.PeerURLs, m.IsLearner))
	}
	for _, m := range s.members {
		want = append(want, fmt.Sprintf("%s [%s] learner=false", m.Name, m.PeerURL))
	}
	slices.Sort(got)
	if slices.Equal(got, want) {
		return nil
	}
	if len(s.members) == 1 {
		return wrong("got the members %q, want %q", got, want)
	}
	return fmt.Errorf("got the members %q, want %q", got, want)
}

// checkCluster returns nil if all members serve all data, and no alarm is raised.
func (s *site) checkCluster() error {
	for _, m := range s.members {
		if err := s.checkAll(m.conn); err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		if err := s.checkMembers(m); err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		ctx, cancel := s.limit()
		resp, err := pb.NewMaintenanceClient(m.conn).Alarm(ctx, &pb.AlarmRequest{})
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		if len(resp.Alarms) > 0 {
			return fmt.Errorf("%s lists the alarms %v", m.Name, resp.Alarms)
		}
	}
	return nil
}

// clearOldFiles removes the files that a member has kept after an automatic rejoin, and reports whether there were any.
func (m *member) clearOldFiles() (found bool, err error) {
	for _, dir := range []string{"member", "member/snap", "member/wal"} {
		paths, _ := fs.Glob(os.DirFS(m.Dir), dir+"/*.damaged") // the pattern is valid
		for _, path := range paths {
			found, err = true, errors.Join(err, os.RemoveAll(filepath.Join(m.Dir, path)))
		}
	}
	return found, err
}

// The outcomes of a fault.
const (
	served   = "served"       // with its files
	repaired = "repaired"     // with the data file of another member
	returned = "returned"     // after it has set its files aside
	failing  = "fails calls"  // a single member
	stopped  = "stopped"      // a single member
	lostEnd  = "lost the end" // a single member, after harm to the end of its WAL
	broken   = "VIOLATION"
)

// run carries out a fault. The site is fit for another one unless the outcome is failing, stopped or broken.
func (s *site) run(p plan) (outcome string, err error) {
	s.rng, s.focus = rand.New(rand.NewPCG(p.seed, 1<<32+uint64(p.number))), harm{}
	s.victim = pick(s.rng, s.members)
	m := s.victim
	m.exits, s.lost = 0, false
	earlier, err := s.work(p)
	if err != nil {
		return broken, err
	}
	var live *watcher
	if p.moment == "running" {
		if err := s.until(func() (err error) { live, err = s.watch(m.conn, s.model.rev()+1); return err }); err != nil {
			return broken, err
		}
		defer live.cancel()
	}
	// While the file is open, no other file gets its inode.
	data, err := os.Open(filepath.Join(m.Dir, "member/snap/db"))
	if err != nil {
		return broken, err
	}
	defer data.Close()
	if err := s.strike(p, earlier); err != nil {
		return broken, err
	}
	err = s.endure(p, live)
	switch {
	case errors.Is(err, errGivenUp):
		if outcome = stopped; m.WaitReady(0) == nil && m.Running() {
			outcome = failing
		}
		if err := m.stop(true); err != nil {
			return broken, err
		}
		return outcome, nil
	case err != nil:
		return broken, err
	}
	before, errBefore := data.Stat()
	after, errAfter := os.Stat(data.Name())
	old, err := m.clearOldFiles()
	switch err := cmp.Or(errBefore, errAfter, err); {
	case err != nil:
		return broken, err
	case s.lost:
		return lostEnd, nil
	case old:
		return returned, nil
	case !os.SameFile(before, after):
		return repaired, nil
	}
	return served, nil
}

// endure checks the cluster from a harm until all members serve again.
func (s *site) endure(p plan, live *watcher) error {
	if len(s.members) == 1 && s.focus.endOfWAL && p.moment != "running" {
		s.mayLose = lastWrites
	}
	err := s.use(probes, live)
	if p.moment == "running" && (err == nil || errors.Is(err, errGivenUp)) {
		// The member reads some files only at its start.
		if err = s.victim.stop(s.oneIn(2)); err == nil {
			err = s.victim.start()
		}
		if err == nil {
			err = s.use(probes/3, nil)
		}
	}
	return err
}

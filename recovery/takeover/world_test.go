package takeover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/wal"
)

const testCluster = 0xc1

// world is a cluster whose members take one step at a time. The directories are real, but the files of etcd contain
// only their names. tests/takeover uses real ones.
type world struct {
	Network  // only Fetch is called
	t        *testing.T
	members  []member.Member
	machines []*machine
	garble   bool // Fetch changes the data
}

// machine is one member of a world.
type machine struct {
	w        *world
	id       member.ID
	dir      dir
	disk     *disk
	faults   simfs.Plan
	original map[string]string // etcd's files
	last     position
	without  []string
	reasons  []string

	taker   *taker               // nil while it is down
	heard   []answer             // by its current process
	running *peerpb.InfoResponse // set after the takeover
}

func newWorld(t *testing.T, voters, learners int, ownWAL bool) *world {
	w := &world{t: t}
	for i := range voters + learners {
		m := &machine{w: w, id: member.ID(i + 1), last: position{10, 3}, disk: &disk{FS: vfs.OS(), dirty: map[string]bool{}}}
		name, top := fmt.Sprint("m", i+1), t.TempDir()
		m.dir = dir{datadir.Dir{Root: filepath.Join(top, "data"), FS: simfs.WithFaults(m.disk, &m.faults)}}
		if ownWAL {
			m.dir.WAL = filepath.Join(top, "wal")
		}
		for _, file := range []string{
			m.dir.Data(), filepath.Join(m.dir.Snap(), "0000000000000002-0000000000000005.snap"),
			filepath.Join(m.dir.WALDir(), "0000000000000000-0000000000000000.wal"), filepath.Join(m.dir.WALDir(), "0000000000000001-0000000000000007.wal"),
		} {
			must.OK(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(file), 0o600)))
		}
		m.original = m.files()
		t.Cleanup(m.kill)
		w.machines = append(w.machines, m)
		w.members = append(w.members, member.Member{ID: m.id, Name: name, PeerURLs: []string{m.url()}, IsLearner: i >= voters})
	}
	return w
}

func (m *machine) url() string { return fmt.Sprintf("http://m%d:2380", m.id) }

// files returns all files and fences by name, with the contents of small files.
func (m *machine) files() map[string]string {
	all := map[string]string{}
	must.OK(m.w.t, filepath.WalkDir(filepath.Dir(m.dir.Root), func(path string, e fs.DirEntry, err error) error {
		if err == nil && (!e.IsDir() || e.Name() == layout.EtcdFence) && e.Name() != "LOCK" {
			all[path] = ""
			if info, err := e.Info(); err == nil && info.Size() < 4<<10 {
				data, _ := os.ReadFile(path) // a fence has none
				all[path] = string(data)
			}
		}
		return err
	}))
	return all
}

// etcdStarts reports whether etcd could start.
func (m *machine) etcdStarts() bool {
	_, err := os.Stat(m.dir.fences()[0])
	return err != nil
}

// checkFiles checks that etcd's files are all there, and that etcd can start only with nothing else.
func (m *machine) checkFiles() {
	m.w.t.Helper()
	now := m.files()
	if m.etcdStarts() && !maps.Equal(now, m.original) {
		m.w.t.Fatalf("member %v has changed its directory without a fence", m.id)
	}
	for path, data := range m.original {
		if now[path] != data && now[filepath.Join(filepath.Dir(path), layout.EtcdFiles, filepath.Base(path))] != data {
			m.w.t.Fatalf("%s is lost", path)
		}
	}
}

func (m *machine) Close() error { return nil }

func (m *machine) Convert(_ context.Context, path string, progress func(done, total int64), finish func(*apply.Machine) error) error {
	progress(1<<20, 2<<20)
	data, err := apply.Open(path, noSync)
	if err != nil {
		return err
	}
	m.disk.dirty[path], m.disk.dirty[filepath.Dir(path)] = true, true
	return errors.Join(finish(data), data.Close())
}

func (w *world) Fetch(_ context.Context, url string, origin uint64, write func([]byte) error) error {
	for _, m := range w.machines {
		if m.url() == url && m.taker != nil {
			return m.taker.send(origin, writerFunc(func(p []byte) error {
				if w.garble {
					p[0]++
				}
				return write(p)
			}))
		}
	}
	return io.ErrClosedPipe
}

type writerFunc func([]byte) error

func (f writerFunc) Write(p []byte) (int, error) { return len(p), f(p) }

func (m *machine) kill() {
	if m.taker != nil {
		must.OK(m.w.t, m.taker.close())
	}
	m.taker, m.heard = nil, nil
}

func (m *machine) stage() stage {
	r, err := newDir(datadir.Dir{Root: m.dir.Root, WAL: m.dir.WAL}).load()
	must.OK(m.w.t, err)
	if !Pending(m.dir.Dir) {
		return installing
	}
	return r.Stage
}

// ask gets new answers from all others.
func (m *machine) ask() {
	m.heard = nil
	serving := 0
	for _, o := range m.w.machines {
		if o.running.GetOrigin() != 0 {
			serving++
		}
	}
	for _, o := range m.w.machines {
		peerInfo, err := o.running, error(nil)
		switch {
		case o == m:
			continue
		case o.taker != nil:
			peerInfo, err = o.taker.self.Load().peerInfo(1)
		case peerInfo == nil:
			err = io.ErrClosedPipe
		case peerInfo.Origin != 0 && 2*serving > len(voters(m.w.members)):
			peerInfo.Leader = 1
		}
		m.heard = append(m.heard, newAnswer(o.url(), peerInfo, err))
	}
}

// step starts the member, or takes one step with what it has heard. An error ends its process.
func (m *machine) step() (err error) {
	switch t := m.taker; {
	case m.running != nil:
		return nil
	case !Pending(m.dir.Dir):
		m.kill()
		m.serve()
		return nil
	case t == nil:
		err = m.start()
		if err == nil && m.taker.self.Load().Stage%installing == waiting { // such a start promises nothing
			return nil
		}
	case t.self.Load().Stage == installing:
		err = t.dir.install(t.self.Load().record, wal.Options{SegmentBytes: 64 << 10})
	default:
		s := decide(facts{self: t.self.Load(), answers: m.heard})
		if err = t.take(m.w.t.Context(), s); s.action == wait {
			return err
		}
	}
	if err != nil {
		m.kill()
		return err
	}
	for path := range m.disk.dirty {
		if !strings.HasSuffix(path, vfs.StateTempSuffix) && (path != m.dir.copy() || m.taker.self.Load().Choice != nil) {
			m.w.t.Fatalf("%s is not durable in stage %d", path, m.stage())
		}
	}
	return nil
}

func (m *machine) start() error {
	m.taker = &taker{dir: m.dir, Config: Config{
		Dir: m.dir.Dir, Version: "3.7.0", Without: m.without, Network: m.w, Logger: zap.NewNop(),
		OnWait: func(reason string) { m.reasons = append(m.reasons, reason) },
	}}
	return m.taker.open(func(_ datadir.Dir, r *report) (etcdFiles, error) {
		r.ID, r.Cluster, r.Last, r.Term, r.Members = m.id, testCluster, m.last, m.last.Term+1, m.w.members
		r.size, r.origin = 1<<20, 77
		return m, nil
	})
}

// serve checks the files after the takeover, and makes a peer info of them.
func (m *machine) serve() {
	t := m.w.t
	data, err := apply.Open(m.dir.Data(), noSync)
	must.OK(t, err)
	defer func() { must.OK(t, data.Close()) }()
	log, err := wal.Read(vfs.OS(), m.dir.WALDir())
	must.OK(t, err)
	must.OK(t, datadir.Dir{Root: m.dir.Root, WAL: m.dir.WAL}.CheckPair())
	at := data.Position()
	if log.Start != (wal.Position{Index: at.Index, Term: at.Term}) || log.HardState.GetTerm() != at.Term || at.Index > 0 && at.Term <= m.last.Term+1 ||
		log.Meta != (wal.Metadata{MemberID: uint64(m.id), ClusterID: testCluster}) {
		t.Fatalf("member %v has the WAL %+v and the data file %+v after %+v", m.id, log, at, m.last)
	}
	if kept := m.files()[filepath.Join(m.dir.Member(), "standing")]; at.Index > 0 && !strings.Contains(kept, `"origin":77`) {
		t.Fatalf("member %v does not know its predecessor: %q", m.id, kept)
	}
	m.running = &peerpb.InfoResponse{
		ClusterId: testCluster, MemberId: uint64(m.id), Origin: data.Members.Origin(), AppliedIndex: at.Index, Spans: []*peerpb.Span{{First: at.Index}},
	}
	for _, o := range data.Members.Members() {
		m.running.Members = append(m.running.Members, &rpcpb.Member{ID: uint64(o.ID), Name: o.Name, PeerURLs: o.PeerURLs, IsLearner: o.IsLearner})
	}
}

// rounds lets the machines take steps until done returns true, or until nothing more can happen. It returns the first error.
func rounds(machines []*machine, done func() bool) error {
	for range 25 {
		for _, m := range machines {
			if m.running == nil {
				m.ask()
			}
			if err := m.step(); err != nil || done != nil && done() {
				return err
			}
		}
	}
	return nil
}

// complete lets the machines finish, and checks that they continue with one copy that has the entry with this index.
func (w *world) complete(machines []*machine, index uint64) {
	w.t.Helper()
	must.OK(w.t, rounds(machines, nil))
	origins := map[uint64]bool{}
	for _, m := range machines {
		m.checkFiles()
		switch c := m.running; {
		case c == nil:
			w.t.Errorf("member %v stays in stage %d with %+v: %s", m.id, m.stage(), m.taker.self.Load().Choice, m.reasons[len(m.reasons)-1])
		case c.Origin != 0 && c.AppliedIndex <= index:
			w.t.Fatalf("member %v begins at %d, so entry %d is lost", m.id, c.AppliedIndex, index)
		case c.Origin != 0:
			origins[c.Origin] = true
		}
	}
	if len(origins) != 1 {
		w.t.Fatalf("the members have the origins %v", origins)
	}
}

// disk records which files and directories a power cut could change. It omits the real flushes.
type disk struct {
	vfs.FS
	dirty map[string]bool
	full  bool
}

func (d *disk) Free(string) (int64, error) {
	if d.full {
		return 1 << 20, nil
	}
	return 1 << 30, nil
}

func (d *disk) changed(err error, paths ...string) error {
	for _, path := range paths {
		if err == nil {
			d.dirty[filepath.Dir(path)] = true
		}
	}
	return err
}

func (d *disk) SyncDir(dir string) error { delete(d.dirty, dir); return nil }

func (d *disk) Remove(name string) error {
	delete(d.dirty, name)
	return d.changed(d.FS.Remove(name), name)
}

func (d *disk) MkdirAll(dir string) error {
	if _, err := d.Stat(dir); err == nil {
		return nil
	}
	return d.changed(d.FS.MkdirAll(dir), dir)
}

func (d *disk) Rename(from, to string) error {
	if d.dirty[from] {
		d.dirty[to] = true
	}
	return d.changed(d.FS.Rename(from, to), from, to)
}

func (d *disk) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	return diskFile{f, d, name}, d.changed(err, name)
}

func (d *disk) OpenReadWrite(name string) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name)
	return diskFile{f, d, name}, err
}

type diskFile struct {
	vfs.File
	d    *disk
	name string
}

func (f diskFile) Sync() error { delete(f.d.dirty, f.name); return nil }

func (f diskFile) WriteAt(p []byte, off int64) (int, error) {
	f.d.dirty[f.name] = true
	return f.File.WriteAt(p, off)
}

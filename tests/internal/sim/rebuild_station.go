package sim

// This file connects the commands rebuild and rejoin with the simulated disks and network.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/peerpb"
	asking "github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/datadir"
	disklayout "github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/recovery/rebuild"
	"github.com/coordd/coordd/server"
)

// station is a machine on which the operator runs commands.
type station struct {
	*host
	// disk has the member's files for the commands, which need the operating system's files, and paths that outlast a life.
	disk datadir.Dir
	// exported is the life that would begin with the files in disk, or -1.
	exported int
	// kept has the files that commands have set aside, the oldest first.
	kept []datadir.Dir
	// rebuilt is set if the command rebuild has created the member.
	rebuilt bool
	// beganEmpty is set while the files belong to a cluster that the wiped members have bootstrapped.
	beganEmpty bool
	// These describe what the disaster has done to the files.
	damagedData, unreadableWAL bool
	// enrolled is set once the command rejoin has added the member through the client API.
	enrolled bool
	// needsCommand is set while an order is not enough to bring the member into its cluster.
	needsCommand bool
	// promoted is set for a read replica that may have rebuilt a cluster under an order.
	promoted bool
	// commandAhead is a further error of the wall clock while a command runs.
	commandAhead time.Duration
}

// newDisk returns the directories of a member below the one of its machine.
func newDisk(dir string, separateWAL bool) datadir.Dir {
	disk := datadir.Dir{Root: filepath.Join(dir, "data")}
	if separateWAL {
		disk.WAL = filepath.Join(dir, "wal-volume")
	}
	return disk
}

func newStation(h *host, separateWAL bool) *station {
	s := &station{host: h, exported: -1, disk: newDisk(h.dir, separateWAL)}
	if h.volume != nil {
		s.disk = h.volume.dir
	}
	h.set(func() {
		others := h.flags
		h.flags = func(cfg *server.Config) {
			others(cfg)
			// After a rejoin, a member asks to be admitted even without --join.
			cfg.Network = h.member.forming()
		}
	})
	return s
}

func membersAt(group []*station) (all []*member) {
	for _, s := range group {
		all = append(all, s.member)
	}
	return all
}

// firstFiles returns the directory with the files that the member had before any command.
func (s *station) firstFiles() datadir.Dir {
	if len(s.kept) > 0 {
		return s.kept[0]
	}
	return s.disk
}

// runs reports whether the member's process exists, even if it still waits for a cluster.
func (s *station) runs() (runs bool) {
	s.set(func() { runs = s.up || s.opening })
	return runs
}

// export brings the disk of a machine up to date with its member, and notes which keys it has.
func (u *rebuilder) export(s *station) {
	if s.volume != nil {
		u.noteKeys(s)
		return
	}
	u.waitIdle()
	s.mu.Lock()
	defer s.mu.Unlock()
	runs := s.up || s.opening
	if s.exported == s.lives && !runs {
		return
	}
	s.exported = s.lives
	u.must(os.RemoveAll(s.disk.Member()))
	// A separate WAL directory also has the directories of kept files.
	entries, _ := os.ReadDir(s.disk.WALDir())
	for _, e := range entries {
		if !e.IsDir() {
			u.must(os.Remove(filepath.Join(s.disk.WALDir(), e.Name())))
		}
	}
	u.must(copyFiles(filepath.Join(s.memberDir(), "snap"), s.disk.Snap()))
	u.must(copyDir(s.mem, s.memberDir(), vfs.OS(), s.disk.Member()))
	u.must(copyDir(s.mem, s.walDir(), vfs.OS(), s.disk.WALDir()))
	keys, err := readKeys(vfs.OS(), s.disk.WALDir(), s.disk.Data())
	u.must(err)
	// Until a member has joined, the commands answer for its kept files.
	if len(keys) > 0 {
		u.holds[s.disk.Root] = keys
	}
}

// noteKeys notes which keys the volume of a machine has. Damaged files keep the keys that were noted before.
func (u *rebuilder) noteKeys(s *station) {
	s.settleVolume()
	u.waitIdle()
	kept, err := filepath.Glob(filepath.Join(s.disk.Root, disklayout.KeptPrefix+"*"))
	if u.must(err); len(kept) == 0 && (s.damagedData || s.unreadableWAL) {
		return
	}
	// A running member locks its data file.
	unlocked := filepath.Join(u.dir, "unlocked.db")
	if err := copyFile(s.disk.Data(), unlocked); errors.Is(err, os.ErrNotExist) {
		return
	}
	keys, err := readKeys(vfs.OS(), s.disk.WALDir(), unlocked)
	u.must(errors.Join(err, os.Remove(unlocked)))
	if len(keys) > 0 {
		u.holds[s.disk.Root] = keys
	}
}

// adopt gives the member the files that a command has created. kept has the directories of its old files.
func (u *rebuilder) adopt(s *station, kept []string) {
	// A member that waits under an order lets commands work on its volume.
	if s.runs() && s.volume == nil {
		u.violate("a command has replaced the files of %s, which runs", s.name)
		return
	}
	s.beganEmpty = false
	if len(kept) > 0 {
		old := datadir.Dir{Root: kept[0]}
		if len(kept) > 1 {
			old.WAL = kept[1]
		}
		s.kept = append(s.kept, old)
		u.holds[old.Root] = u.holds[s.disk.Root]
	}
	if s.volume != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mem = simfs.NewMem()
	u.must(copyFiles(s.disk.Snap(), filepath.Join(s.memberDir(), "snap")))
	u.must(copyDir(vfs.OS(), s.disk.Member(), s.mem, s.memberDir()))
	u.must(copyDir(vfs.OS(), s.disk.WALDir(), s.mem, s.walDir()))
}

// wipe gives a machine that is down an empty disk.
func (u *rebuilder) wipe(s *station) {
	s.settleVolume()
	s.set(func() {
		s.deleteFiles()
		s.exported = s.lives
	})
	delete(u.holds, s.disk.Root)
	s.kept, s.rebuilt = nil, false
	s.damagedData, s.unreadableWAL = false, false
	u.must(errors.Join(os.RemoveAll(s.disk.Root), os.RemoveAll(s.disk.WALDir())))
}

// settingsOf returns what a command knows of its machine.
func (u *rebuilder) settingsOf(s *station) rebuild.Machine {
	m := rebuild.Machine{
		Dir:      s.disk,
		Name:     s.title,
		PeerURLs: []string{s.url},
		Joins:    u.production.join,
		Replica:  u.production.join && s.reads,
		Now:      func() time.Time { return s.clock.now().Add(s.commandAhead) },
		Network:  commandNetwork{infoNetwork{s.member}},
		Dial:     commandNetwork{infoNetwork{s.member}}.dial,
	}
	for _, url := range s.lists {
		m.Addresses = append(m.Addresses, asking.Address{URL: url})
	}
	return m
}

// reaches returns the endpoint at a URL, or nil if the machine of m cannot connect to one.
func (m *member) reaches(url string) *endpoint {
	n := m.c.network
	other := n.at(url)
	n.set(func() {
		if other != nil && n.cutLocked(m.id, other.host) {
			other = nil
		}
	})
	return other
}

// commandNetwork carries the questions of a command, which has no endpoint.
type commandNetwork struct{ infoNetwork }

// withoutSecret is the network of a command that lacks the cluster's secret.
type withoutSecret struct{ asking.Network }

// Info implements ask.Network.
func (withoutSecret) Info(context.Context, asking.Address, *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	return nil, errors.New("sim: the member requires its secret")
}

// dial is like ask.Dial.
func (n commandNetwork) dial(_ context.Context, to asking.Address) error {
	if n.m.reaches(to.URL) == nil {
		return errLost
	}
	return nil
}

// Found implements ask.Network.
func (n commandNetwork) Found(ctx context.Context, to asking.Address, r *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	other := n.m.reaches(to.URL)
	if other == nil {
		return nil, errLost
	}
	return other.cfg.Service.Found(ctx, r)
}

// enroll adds a member as the CLI does through the client API.
func (u *rebuilder) enroll(s *station, e rebuild.Enrollment) {
	s.enrolled = true
	u.insist("add the member that rejoins", func(ctx context.Context, n *server.Node) (err error) {
		if n.ClusterID() != uint64(e.Cluster) {
			return errors.New("the leader belongs to another cluster")
		}
		if e.Replaces != 0 {
			if _, err := n.MemberRemove(ctx, uint64(e.Replaces)); err != nil && !errors.Is(err, errs.ErrMemberNotFound) {
				return err
			}
		}
		if e.Replica {
			_, _, err = n.MemberAddReplica(ctx, e.PeerURLs)
		} else {
			_, _, err = n.MemberAdd(ctx, e.PeerURLs, e.Learner)
		}
		return err
	})
}

package recovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/disk/diskfull"
	"github.com/coordd/coordd/internal/disk/layout"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/forming/restored"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/recovery/etcdwal"
	"github.com/coordd/coordd/wal"
)

// Import creates a member of a new cluster in the directory to, which must be empty. The member has the
// data of one or more stopped members of an etcd cluster, whose directories are only read.
//
// found describes the new member. The ids must depend on its argument, which names the data. Otherwise,
// a member that was created with other data, for example by an attempt before the final one, would take
// part in the cluster.
//
// If nothing can be missing, the revisions continue without a gap. Otherwise the new cluster is a
// successor, see [datadir.New].
func Import(
	ctx context.Context,
	from []datadir.Dir,
	to datadir.Dir,
	found func(data string) (datadir.New, error),
) (r Report, err error) {
	err = with(from, openEtcd, func(members []*source) (err error) {
		for i := 0; i < len(from) && len(from) > 1; i++ { // for the comparison of the members
			if members[i].log, err = etcdwal.Digests(from[i].WALDir()); err != nil {
				return err
			}
		}
		return to.RestoreWith(func(dir string) (n datadir.New, err error) {
			data, err := build(ctx, members, dir)
			if err != nil {
				return n, err
			}
			r = data.Report
			n, err = found(fmt.Sprintf("%s/%d/%d/%d/%t",
				data.newest.cluster, r.Term, r.Index, data.revision, r.Complete()))
			n.Fill = data.move
			n.Successor = !r.Complete()
			return n, err
		}, datadir.Options{})
	})
	return r, err
}

// with opens the data directories, calls do, and closes them.
func with(dirs []datadir.Dir, open func(datadir.Dir) (*source, error), do func([]*source) error) (err error) {
	var members []*source
	defer func() {
		for _, m := range members {
			err = errors.Join(err, m.close())
		}
	}()
	for _, d := range dirs {
		m, err := open(d)
		if err != nil {
			return err
		}
		members = append(members, m)
	}
	return do(members)
}

// Recovery continues a cluster that has lost its quorum, as a new cluster of one member.
type Recovery struct {
	// To is the data directory of the new member. If it has a stopped member of the old cluster, the new
	// one takes its place, see [datadir.Dir.Replace].
	To datadir.Dir
	// From are the data directories of further stopped members. The most advanced data is used.
	From []datadir.Dir
	// InsteadOf, if it is set, is a stopped member of a cluster that was restored by mistake. From then has the
	// directories from before that restore, and a majority of them is required instead of refused. The new
	// cluster continues above the revisions of both clusters. InsteadOf may be To, and its keys are not used.
	InsteadOf datadir.Dir
	// PeerURLs are those of the new member. By default, they are those of the old member in To, or of the
	// one whose data is used. With InsteadOf, the first of From takes the place of the latter.
	PeerURLs []string
	// Force creates the new cluster even if the old one can have a quorum again, or if the data are damaged.
	Force bool
	// Clock is the clock by which the revision is raised. The default is that of the data.
	Clock apply.Clock
	// SecretFile, if it is set, has the secret with which Run asks the members that still run.
	SecretFile string
}

// Run creates the new cluster. self is its member, with the name that the old one had. If ctx ends before the new
// member is complete, or if Run refuses, nothing has changed.
//
// The exception is a full disk. Run then deletes the held WAL segments in To, as a running member would, and tries once
// more. Otherwise it deletes them when the new member is complete.
func (c *Recovery) Run(ctx context.Context) (r Report, self member.Member, err error) {
	r, self, err = c.attempt(ctx)
	if diskfull.Is(err) && makeRoom(c.To) {
		return c.attempt(ctx)
	}
	return r, self, err
}

// replace is [datadir.Dir.Replace] for To, whose lock the caller has. It then deletes the old held segments.
func (c *Recovery) replace(describe func(dir string) (datadir.New, error), o datadir.Options) error {
	if err := c.To.Replace(describe, o); err != nil {
		return err
	}
	deleteHeld(filepath.Join(c.To.Old(), layout.WAL))
	return nil
}

// attempt is Run without the second try.
func (c *Recovery) attempt(ctx context.Context) (r Report, self member.Member, err error) {
	port, err := portWith(c.SecretFile)
	if err != nil {
		return r, self, err
	}
	if err := c.To.Undo(); err != nil {
		return r, self, err
	}
	dirs := c.From
	create := c.To.RestoreWith
	var mistake *mistakenRestore
	if c.InsteadOf.Root != "" {
		if mistake, err = openRestored(c.InsteadOf.Source(), c.To); err != nil {
			return r, self, err
		}
		defer func() { err = errors.Join(err, mistake.lock.Close()) }()
	}
	switch {
	case mistake != nil && mistake.replaced:
		if create = c.replace; len(dirs) == 0 {
			return r, self, errors.New("name the data directories from before the restore with --from")
		}
	case wal.Exists(vfs.OS(), c.To.WALDir()):
		dirs = append([]datadir.Dir{c.To}, dirs...)
		create = c.replace
	}
	if len(dirs) == 0 {
		return r, self, errNoWAL(c.To)
	}
	open := func(d datadir.Dir) (*source, error) {
		if mistake != nil && mistake.replaced && d.Member() == c.To.Member() {
			return nil, fmt.Errorf("%s has the restored member: --from needs the directories from before the restore",
				d.Root)
		}
		if d.Root == c.To.Root { // its files will be moved
			return openOwn(ctx, d, datadir.Dir.Lock)
		}
		return openOwn(ctx, d, datadir.Dir.LockToRead)
	}
	err = with(dirs, open, func(members []*source) error {
		return create(func(dir string) (n datadir.New, err error) {
			data, err := build(ctx, members, dir)
			if err != nil {
				return n, err
			}
			r = data.Report
			if err := c.admit(ctx, port, members, data, mistake); err != nil {
				return n, err
			}
			if err := relate(dir, data, mistake); err != nil {
				return n, err
			}
			self = c.describe(members, data)
			urls, err := member.ParsePeerURLs(self.PeerURLs)
			if err != nil {
				return n, fmt.Errorf("the new member needs an address for other members "+
					"(--initial-advertise-peer-urls): %w", err)
			}
			self.PeerURLs = urls
			self.ID = member.BootstrapID(urls, rand.Text()) // a new id
			r.Elsewhere = !anyMemberAt(data.members, urls)
			replicas := slices.DeleteFunc(slices.Clone(data.members), func(m *member.Member) bool {
				return !m.IsReplica
			})
			r.FromReplica = anyMemberAt(replicas, urls)
			n = datadir.Founder(self.ID, []member.Member{self})
			n.Fill = data.move
			n.Successor = true
			n.Clock = c.Clock
			// Windows does not rename a directory with open files.
			for _, m := range members {
				err = errors.Join(err, m.file.Close())
			}
			return n, err
		}, datadir.Options{})
	})
	return r, self, err
}

// relate sets how the new member in dir relates to other successors of its cluster. The operator knows of them only if
// there is a mistake to undo. Their writes are then given up, as with a second restore.
func relate(dir string, data *data, mistake *mistakenRestore) error {
	if mistake != nil {
		return mistake.overtake(data)
	}
	return restored.MarkRecovery(dir)
}

// anyMemberAt reports whether a member has one of the peer URLs.
func anyMemberAt(members []*member.Member, urls []string) bool {
	return slices.ContainsFunc(members, func(m *member.Member) bool {
		return slices.ContainsFunc(urls, func(u string) bool { return slices.Contains(m.PeerURLs, u) })
	})
}

// describe returns the entry of the old member that the new one replaces.
func (c *Recovery) describe(members []*source, data *data) (self member.Member) {
	old := data.newest
	if members[0].dir == c.To.Root || c.InsteadOf.Root != "" {
		old = members[0]
	}
	if m := data.find(old.id); m != nil {
		self = member.Member{Name: m.Name, PeerURLs: m.PeerURLs}
	}
	if len(c.PeerURLs) > 0 {
		self.PeerURLs = c.PeerURLs
	}
	return self
}

// admit calls check, unless the recovery is forced. Then it accepts damaged data, which the new member would refuse.
func (c *Recovery) admit(ctx context.Context, port *ask.Port, members []*source, data *data, mistake *mistakenRestore) error {
	if !c.Force {
		if err := check(ctx, port, members, data, mistake); err != nil {
			return fmt.Errorf("%w. To create a new cluster anyway, add --force", err)
		}
	} else if errors.Is(data.newest.verify(ctx), backend.ErrChanged) {
		return backend.AcceptContents(data.path, noSync)
	}
	return nil
}

// check returns an error if the old cluster can have a quorum again, if the data is that of a removed
// member, or if it is known to be wrong. mistake may be nil.
func check(ctx context.Context, port *ask.Port, members []*source, data *data, mistake *mistakenRestore) error {
	if data.find(data.newest.id) == nil {
		return fmt.Errorf("member %s in %s was removed from its cluster, so its data is old",
			data.newest.id, data.newest.dir)
	}
	if err := cmp.Or(data.wrong, data.newest.verify(ctx)); err != nil {
		return fmt.Errorf("%w: use the data directory of another member, "+
			"or restore a backup that is older than the damage", err)
	}
	if mistake != nil {
		return mistake.check(members[0], data)
	}
	return checkQuorum(ctx, port, members, data)
}

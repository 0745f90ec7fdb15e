package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/ask"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/founding"
	"github.com/coordd/coordd/server/membership"
	"github.com/coordd/coordd/snap"
	"github.com/coordd/coordd/wal"
)

// storage is everything that a member has on disk. openStorage opens it in this order: the lock of
// the data directory, the received snapshots, and then the WAL and the data file.
type storage struct {
	dir     string // DataDir/member
	lock    io.Closer
	snaps   *snap.Store
	machine *apply.Machine
	log     *wal.Log
	start   raftnode.Start
	meta    wal.Metadata
	ownID   bool // the id was made for this directory, see founding.MadeFor
}

// dir returns the names of the member's files.
func (c Config) dir() datadir.Dir {
	return datadir.Dir{Root: c.DataDir, WAL: c.WALDir, FS: c.FS}
}

// openStorage opens the data directory. If the directory has no WAL, openStorage creates a member
// there: a founding member of a new cluster, or one that joins a running cluster. After an error,
// nothing stays open.
func openStorage(ctx context.Context, cfg Config, m *metrics) (_ *storage, err error) {
	s := &storage{dir: cfg.dir().Member()}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if cfg.ForceNewCluster && !wal.Exists(cfg.FS, cfg.dir().WALDir()) {
		return nil, errForceEmpty(cfg)
	}
	if err := cfg.dir().Make(); err != nil {
		return nil, err
	}
	if s.lock, err = cfg.dir().Lock(); err != nil {
		return nil, err
	}
	if err := cfg.dir().Clean(); err != nil {
		return nil, err
	}
	if s.snaps, err = snap.Open(vfs.OS(), cfg.dir().Snap(), snap.Options{UnsafeNoSync: cfg.UnsafeNoFsync, OnSync: observeSeconds(m.disk.snapSync)}); err != nil {
		return nil, err
	}
	if wal.Exists(cfg.FS, cfg.dir().WALDir()) {
		err = s.reopen(cfg, m)
	} else {
		err = s.create(ctx, cfg, m)
	}
	if err == nil {
		err = s.forceNewCluster(ctx, cfg)
	}
	if err != nil {
		return s, err
	}
	s.ownID = founding.MadeFor(cfg.FS, cfg.dir().WALDir(), s.meta.MemberID)
	// The data file is open, so the snapshots that were received before are not needed any more.
	return s, s.snaps.Purge(func(uint64) bool { return false })
}

func (c Config) walOptions(m *metrics) wal.Options {
	return wal.Options{
		SegmentBytes: c.SegmentBytes, UnsafeNoSync: c.UnsafeNoFsync, Logger: c.Logger,
		OnSync: observeSeconds(m.disk.walSync), OnWrite: m.disk.wrote,
	}
}

// applyOptions returns the options for the data file of the member id.
func (c Config) applyOptions(m *metrics, id uint64) apply.Options {
	return apply.Options{
		Verify: c.Verify,
		Backend: backend.Options{
			Member: id, CheckRow: mvcc.CheckRow, InitialMmap: c.initialMmap(),
			BatchInterval: c.BatchInterval, BatchOps: c.BatchOps, NoSync: c.UnsafeNoFsync, Mlock: c.Mlock, CommitBy: c.CommitBy,
			Logger: c.Logger, OnCommit: observeSeconds(m.disk.commit), OnPhases: m.disk.phases, OnSnapshot: observeSeconds(m.disk.snapshot),
		},
	}
}

// initialMmap returns the size of the memory map for a data file with a large quota, or 0 for the default. A file that
// outgrows its map makes reads wait for the longest one, such as a backup.
func (c Config) initialMmap() int {
	const large, largest = 4 << 30, 32 << 30
	if c.QuotaBytes <= large || strconv.IntSize < 64 {
		return 0
	}
	return int(min(c.QuotaBytes, largest) * 5 / 2)
}

// create creates a new member: a founder of a new cluster, or one that joins a running cluster. If
// this start is interrupted, the next one calls create again.
func (s *storage) create(ctx context.Context, cfg Config, m *metrics) (err error) {
	// The cluster would replace this member as soon as it asks to join, although only its WAL may be elsewhere.
	if err := cfg.dir().CheckUnused(); err != nil {
		return err
	}
	var n datadir.New
	switch {
	case len(cfg.Join) > 0:
		n, err = form(ctx, cfg)
	case cfg.NewCluster:
		n, err = datadir.ParseFounder(cfg.Name, cfg.InitialCluster, cfg.ClusterToken, cfg.PeerURLs)
	default:
		n, err = joiner(ctx, cfg)
	}
	if err != nil {
		return err
	}
	s.start, s.meta = n.Start, wal.Metadata{MemberID: uint64(n.Self), ClusterID: uint64(n.Cluster)}
	if s.log, err = cfg.dir().Create(n, datadir.Options{Data: cfg.applyOptions(m, uint64(n.Self)), WAL: cfg.walOptions(m)}); err != nil {
		return err
	}
	s.machine, err = apply.Open(cfg.dir().Data(), cfg.applyOptions(m, uint64(n.Self)))
	return err
}

// joiner describes a new member of a running cluster. Its log is empty, so the leader sends it a
// snapshot. The data file contains only the members of the cluster, with which this member connects.
func joiner(ctx context.Context, cfg Config) (datadir.New, error) {
	configured, err := member.ParseInitialCluster(cfg.InitialCluster, cfg.ClusterToken)
	if err != nil {
		return datadir.New{}, err
	}
	find := membership.Join{
		Name: cfg.Name, PeerURLs: cfg.PeerURLs, Configured: configured, Timeout: cfg.requestTimeout(), Pause: cfg.Tick, Logger: cfg.Logger,
		Info: cfg.info, Version: cfg.Version,
	}
	if cfg.OnWait != nil {
		cfg.OnWait("it looks for the running cluster that it joins: " + cfg.InitialCluster)
	}
	cluster, err := find.Find(ctx)
	if err != nil {
		return datadir.New{}, err
	}
	return datadir.New{Self: member.ID(cluster.Self), Cluster: member.ID(cluster.ID), Members: cluster.Members}, nil
}

// info asks the member at a peer URL about its cluster, as a member that is starting.
func (c Config) info(ctx context.Context, url string) (*peerpb.InfoResponse, error) {
	return c.network.Info(ctx, ask.Address{URL: url}, &peerpb.InfoRequest{Version: c.Version, Level: uint32(member.MaxLevel)})
}

// reopen opens an existing member. If the WAL begins after the position of the data file, the
// member has stopped between storing a leader's snapshot and installing it. Then reopen installs
// the snapshot first.
func (s *storage) reopen(cfg Config, m *metrics) (err error) {
	if err := cfg.dir().CheckPair(); err != nil {
		return err
	}
	rec, err := s.openWAL(cfg, m)
	if err != nil {
		return err
	}
	s.meta = rec.Meta
	if info, err := os.Stat(cfg.dir().Data()); rec.Start.Index <= 1 && (errors.Is(err, os.ErrNotExist) || err == nil && info.Size() == 0) {
		return fmt.Errorf("data file %s is missing or empty, but there is a WAL in %s; check --data-dir and its disk, restore the file, or remove this member and add it again with an empty data directory", cfg.dir().Data(), cfg.dir().WALDir())
	}
	if s.machine == nil {
		if err := adoptSnapshot(cfg, s.snaps, snap.Position(rec.Start), m); err != nil {
			return err
		}
		if s.machine, err = apply.Open(cfg.dir().Data(), cfg.applyOptions(m, s.meta.MemberID)); err != nil {
			return err
		}
	}
	if err := member.CheckVersion(cfg.Version, s.machine.Members.Version()); err != nil {
		return fmt.Errorf("data directory %s: %w", cfg.DataDir, err)
	}
	pos := s.machine.Position()
	if pos.Index < rec.Start.Index {
		return fmt.Errorf("data file %s is too old: it ends at entry %d, and the WAL in %s begins after entry %d. "+
			"The disk has lost writes, or the file is a copy; remove this member and add it again with an empty data directory",
			cfg.dir().Data(), pos.Index, cfg.dir().WALDir(), rec.Start.Index)
	}
	if rec.Start.Index == 0 && len(rec.Entries) == 0 && pos.Index == 1 { // the first start was interrupted
		s.start = raftnode.Bootstrap(s.machine.Members.ConfState().Voters)
		return datadir.Begin(s.log, s.start)
	}
	s.start = raftnode.Start{
		Index: rec.Start.Index, Term: rec.Start.Term, Entries: rec.Entries, HardState: rec.HardState,
		ConfState: s.machine.Members.ConfState(), Applied: pos.Index,
	}
	if pos.Index == 0 { // the member has joined and has no snapshot yet, so it has no configuration
		s.start.ConfState = nil
	}
	cfg.Logger.Info("restarting local member",
		zap.Stringer("local-member-id", member.ID(s.meta.MemberID)), zap.Stringer("cluster-id", member.ID(s.meta.ClusterID)),
		zap.Uint64("data-index", pos.Index), zap.Uint64("commit-index", rec.HardState.GetCommit()), zap.Int64("torn-bytes", rec.TornBytes))
	return nil
}

// openWAL opens the WAL. Meanwhile it opens a data file with a saved index, because both take long.
// It leaves s.machine nil for other data files, and if a snapshot of the leader may replace the file.
func (s *storage) openWAL(cfg Config, m *metrics) (rec *wal.Recovered, err error) {
	var data errgroup.Group
	o, path := cfg.walOptions(m), cfg.dir().Data()
	if hasBytes(path) && hasBytes(backend.IndexPath(path)) {
		o.OnMetadata = func(meta wal.Metadata) {
			data.Go(func() (err error) {
				s.machine, err = apply.Open(path, cfg.applyOptions(m, meta.MemberID))
				return err
			})
		}
	}
	s.log, rec, err = wal.Open(cfg.FS, cfg.dir().WALDir(), o)
	dataErr := data.Wait()
	if err != nil {
		return nil, err
	}
	if _, err := s.snaps.Find(snap.Position(rec.Start)); errors.Is(err, snap.ErrNotFound) {
		return rec, dataErr
	}
	if s.machine != nil {
		err, s.machine = s.machine.Close(), nil
	}
	return rec, err
}

// hasBytes reports whether a file exists and is not empty.
func hasBytes(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() > 0
}

// adoptSnapshot replaces the data file by the snapshot of the leader at pos, if there is one and
// the data file is older.
func adoptSnapshot(cfg Config, snaps *snap.Store, pos snap.Position, m *metrics) error {
	path, err := snaps.Find(pos)
	if errors.Is(err, snap.ErrNotFound) {
		return nil // apply.Open and raftnode check that the data file fits the WAL
	}
	if err != nil {
		return err
	}
	at, err := backend.PositionOf(cfg.dir().Data())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err == nil && at.Index >= pos.Index {
		return snaps.Remove(pos.Index)
	}
	if err := snaps.Verify(context.Background(), pos); err != nil { // the disk may have damaged it since
		return err
	}
	cfg.Logger.Info("Recovering from snapshot backend", zap.String("path", path), zap.Uint64("index", pos.Index))
	return cfg.dir().Install(path)
}

// close closes everything that is open, in reverse order.
func (s *storage) close() error {
	var errs []error
	if s.log != nil {
		errs = append(errs, s.log.Close())
	}
	if s.machine != nil {
		errs = append(errs, s.machine.Close())
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	return errors.Join(errs...)
}

package boot

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"go.uber.org/zap"

	"github.com/coordd/coordd/cluster/founding"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/snap"
)

// Run carries out a plan of [Choose]. It may wait for other members until ctx ends. After an error,
// nothing stays open.
func Run(ctx context.Context, cfg Config, p Plan) (*Storage, error) {
	if p.Action == takeOver { // takes the lock itself, since that would create a file among those of etcd
		if err := takeOverEtcd(ctx, cfg); err != nil {
			return nil, err
		}
		p.Action = reopen // what remains of the plan
	}
	s := &Storage{Dir: cfg.Dir.Member()}
	err := s.claim(cfg, p)
	if err == nil {
		err = s.open(ctx, cfg, p)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// claim takes the lock of the directory, and checks that the plan still fits it.
func (s *Storage) claim(cfg Config, p Plan) (err error) {
	if err := cfg.Dir.Make(); err != nil {
		return err
	}
	if s.lock, err = cfg.Dir.Lock(); err != nil {
		return err
	}
	facts, err := Inspect(cfg.Dir)
	if err != nil {
		return err
	}
	now, err := Choose(facts, cfg)
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(now, p) {
		return fmt.Errorf("another process has changed data directory %s during the start of this member; start it again", cfg.Dir.Root)
	}
	return cfg.Dir.Clean()
}

// open opens or creates the member in the locked directory.
func (s *Storage) open(ctx context.Context, cfg Config, p Plan) (err error) {
	if !cfg.WAL.UnsafeNoSync {
		if err := settle(cfg.Dir, vfs.OS()); err != nil {
			return err
		}
	}
	if s.Snaps, err = snap.Open(vfs.OS(), cfg.Dir.Snap(), cfg.Snaps); err != nil {
		return err
	}
	if p.Action == reopen {
		err = s.reopenOrAutoRejoin(ctx, cfg, p)
	} else {
		err = s.create(ctx, cfg, p)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(endRestore(cfg.Dir), dropSeed(cfg.Dir)); err != nil {
		return err
	}
	if err := s.force(ctx, cfg, p.Force); err != nil {
		return err
	}
	if err := s.readOwnID(cfg); err != nil {
		return err
	}
	// The data file is open, so the snapshots that were received before are not needed any more.
	return s.Snaps.Purge(func(uint64) bool { return false })
}

// readOwnID sets OwnID. Without it, the other members must confirm that this one is new. That is
// safe, so a damaged file does not stop the start.
func (s *Storage) readOwnID(cfg Config) error {
	if !s.Start.Fresh() {
		return nil
	}
	id, err := founding.StoredID(cfg.Dir.FS, cfg.Dir.WALDir())
	if damage, ok := errors.AsType[vfs.StateDamage](err); ok {
		cfg.Logger.Warn("the file named founding is damaged, so the other members must confirm that this member is new; check the disk",
			zap.String("wal-dir", cfg.Dir.WALDir()), zap.Error(damage))
		return nil
	}
	s.OwnID = id != 0 && uint64(id) == s.Meta.MemberID
	return err
}

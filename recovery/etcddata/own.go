package etcddata

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/recovery/etcdwal"
	"github.com/coordd/coordd/wal"
)

// openOwn opens the data directory of a stopped member of coordd. It changes nothing.
func openOwn(ctx context.Context, d datadir.Dir) (_ *source, err error) {
	if !wal.Exists(vfs.OS(), d.WALDir()) {
		return nil, errNoWAL(d)
	}
	s := &source{dir: d.Root, files: d.Member()}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if s.lock, err = d.LockToRead(); err != nil {
		return nil, err
	}
	if err := d.CheckPair(); err != nil {
		return nil, err
	}
	log, err := wal.Read(vfs.OS(), d.WALDir())
	if err != nil {
		return nil, fmt.Errorf("%w; to give up the writes that are only in this WAL, "+
			"run coordd snapshot restore %s", err, keytext.WithFlags(d.Data(), "--skip-hash-check"))
	}
	path, err := datadir.FindDataFile(ctx, d.Data(), log.Start)
	if err != nil {
		return nil, err
	}
	own := readOnly
	own.Member = log.Meta.MemberID // or a damaged position would turn off the checksum
	if s.file, err = backend.Open(path, own); err != nil {
		return nil, err
	}
	s.id = member.ID(log.Meta.MemberID)
	s.cluster = member.ID(log.Meta.ClusterID)
	if log.TornBytes > 0 {
		s.torn = fmt.Sprintf("%s at offset %d", log.TornFile, log.TornOffset)
	}
	return s, s.setEntries(log.Entries, log.HardState.GetCommit())
}

func errNoWAL(d datadir.Dir) error {
	if _, err := etcdwal.Digests(d.WALDir()); err == nil {
		return fmt.Errorf("%s has the files of etcd, not of coordd; omit this directory, or read it with coordd import",
			d.Root)
	}
	return fmt.Errorf("there is no member in %s: it has no WAL in %s; "+
		"if the WAL is elsewhere, name it with --wal-dir, or with --from-wal-dir for a directory of --from",
		d.Root, d.WALDir())
}

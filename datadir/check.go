package datadir

import (
	"fmt"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/wal"
)

// CheckWAL reads the whole WAL of a member that does not run, and returns the index of its last entry. The error
// names the damaged file and the offset. A WAL that ends before the data file is an error, too. found is false if the
// directory has no WAL of coordd.
func (d Dir) CheckWAL() (last uint64, found bool, err error) {
	if !wal.Exists(d.fs(), d.WALDir()) {
		return 0, false, nil
	}
	if err := d.CheckPair(); err != nil {
		return 0, true, err
	}
	log, err := wal.Read(d.fs(), d.WALDir())
	if err != nil {
		return 0, true, err
	}
	last = log.Start.Index + uint64(len(log.Entries))
	// The caller checks the data file itself. An interrupted first start leaves it ahead of an empty WAL.
	if data, err := backend.PositionOf(d.Data()); err == nil && data.Index > max(last, raftnode.FoundingIndex) {
		return last, true, fmt.Errorf("the WAL in %s has lost its end: it ends at entry %d, and data file %s at entry %d; check the disk",
			d.WALDir(), last, d.Data(), data.Index)
	}
	return last, true, nil
}

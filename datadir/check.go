package datadir

import "github.com/coordd/coordd/wal"

// CheckWAL reads the whole WAL of a member that does not run, and returns the index of its last entry. The error
// names the damaged file and the offset. found is false if the directory has no WAL of coordd.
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
	return log.Start.Index + uint64(len(log.Entries)), true, nil
}

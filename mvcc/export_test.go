package mvcc

// CancelPastHash ends the checksum of the last compaction.
func (s *Store) CancelPastHash() { s.past.cancel(nil) }

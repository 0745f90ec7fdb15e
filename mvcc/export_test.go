package mvcc

// CancelPastHash ends the checksum of the last compaction.
func (s *Store) CancelPastHash() { s.past.cancel(nil) }

// SetMaxPastHash sets the size of the data above which the store counts as large.
func (s *Store) SetMaxPastHash(bytes int64) { s.maxPastHash = bytes }

package watch

// Future returns the number of watchers that wait for a start revision above after and at most upTo, and the
// highest such revision. after must be above the current revision. The time grows with the number of streams.
func (h *Hub) Future(after, upTo int64) (count, highest int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range h.streams {
		for _, w := range s.future {
			if after < w.next && w.next <= upTo {
				count, highest = count+1, max(highest, w.next)
			}
		}
	}
	return count, highest
}

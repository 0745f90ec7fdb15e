package watch

import "sort"

// ring holds the newest events in revision order, whole revisions only, up to a number of bytes. Hub.mu guards it.
type ring struct {
	all   []*event // the events are all[start:]; the elements before are nil
	start int
	first int64 // the ring has all events from this revision on
	bytes int   // size of the events
	limit int
}

// reset empties the ring. The next event must be of revision next or later.
func (r *ring) reset(next int64) {
	*r = ring{first: next, limit: r.limit}
}

// add appends whole revisions and drops the oldest ones beyond the limit.
func (r *ring) add(batch []*event) {
	if len(r.all)+len(batch) > cap(r.all) {
		live := r.all[r.start:]
		r.all = append(make([]*event, 0, 2*len(live)+len(batch)), live...)
		r.start = 0
	}
	r.all = append(r.all, batch...)
	for _, e := range batch {
		r.bytes += e.size()
	}
	r.trim(r.limit)
}

// restShare is the limit of the ring divided by what it keeps while no watcher lags.
const restShare = 8

// rest drops most events, because no watcher needs them. The newest ones stay for watchers that are created later, such
// as after a list or a reconnection.
func (r *ring) rest() { r.trim(r.limit / restShare) }

// trim drops the oldest revisions until the ring has at most limit bytes.
func (r *ring) trim(limit int) {
	for r.bytes > limit {
		for rev := r.all[r.start].rev; r.start < len(r.all) && r.all[r.start].rev == rev; r.start++ {
			r.bytes -= r.all[r.start].size()
			r.all[r.start] = nil
			r.first = rev + 1
		}
	}
}

// between returns the events with from ≤ revision ≤ to, which are valid until the next add. from must not be less than
// r.first.
func (r *ring) between(from, to int64) []*event {
	live := r.all[r.start:]
	i := sort.Search(len(live), func(i int) bool { return live[i].rev >= from })
	j := i + sort.Search(len(live)-i, func(j int) bool { return live[i+j].rev > to })
	return live[i:j:j]
}

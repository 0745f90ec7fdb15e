package peer

import "google.golang.org/grpc/connectivity"

// Connections returns the URLs of a member to which this one has open connections: that of the stream, and that of
// calls and snapshots if it differs. They can be other URLs than the stored ones, if those have failed.
func (t *Transport) Connections(id uint64) (urls []string) {
	r := (*t.remotes.Load())[id]
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.active.IsZero() {
		return nil
	}
	urls = append(urls, r.route.url)
	if r.bulk != nil && r.bulk.url != r.route.url && r.bulk.GetState() == connectivity.Ready {
		urls = append(urls, r.bulk.url)
	}
	return urls
}

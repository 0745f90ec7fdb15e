package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"
)

// refreshQuiet requests a progress notification if a watch has received nothing for watchProgress. It reports whether
// the caller must run probeOrder first.
//
// An old etcd may answer ahead of queued events, which a resumed watch would then skip. So unless the server is known
// to keep the order, the whole stream must be silent. A server that keeps the order ignores the request while a watch
// is behind, so a busy stream repeats it at each call.
func (s *watchSession) refreshQuiet(now time.Time) (probe bool) {
	if !s.hasQuietWatch(now) {
		return false
	}
	silent := !s.createsWatch() && now.Sub(s.heard) >= watchProgress
	if !silent && !s.ordered {
		if now.Sub(s.probed) < watchProgress {
			return false
		}
		s.probed = now
		return true
	}
	if s.heard.After(s.progress) || now.Sub(s.progress) >= watchProgress {
		s.progress = now
		s.requestProgress()
		s.refreshed = true
	}
	return false
}

// createsWatch reports whether a watcher waits for the response to its create.
func (s *watchSession) createsWatch() bool {
	return slices.ContainsFunc(s.creating, func(c creation) bool { return c.w != nil })
}

// hasQuietWatch reports whether a watch has received nothing for watchProgress.
func (s *watchSession) hasQuietWatch(now time.Time) bool {
	for _, w := range s.live {
		if now.Sub(w.heard) >= watchProgress {
			return true
		}
	}
	return false
}

// probeOrder sets sess.ordered by the version of the endpoint. After an error, refreshQuiet asks for another probe.
func (m *watchMux) probeOrder(ctx context.Context, sess *watchSession, e *endpoint) {
	// Status adds its own token, which may be newer than that of the stream.
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(ctx, nil), watchTick)
	defer cancel()
	resp, err := m.c.Status(ctx, e.name)
	if err != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	sess.ordered = ordersProgress(resp.Version)
}

// ordersProgress reports whether a version of etcd has all fixes for progress requests.
func ordersProgress(version string) bool {
	var major, minor, patch int
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); err != nil {
		return false
	}
	if major == 3 && minor == 4 {
		return patch >= 31
	}
	return slices.Compare([]int{major, minor, patch}, []int{3, 5, 13}) >= 0
}

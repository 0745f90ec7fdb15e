package dial

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Delay is a look-up that was not quick. The zero value means that there is none.
type Delay struct {
	Name       string
	Took       time.Duration
	Unanswered bool // the look-up is still running, or has failed
}

// Slow is the duration from which a look-up is worth a message. It is the shortest timeout of resolv.conf.
const Slow = time.Second

// hostOf returns the host of a URL, of host:port or of a host. It returns "" for a Unix socket and an IP address.
func hostOf(address string) string {
	if strings.HasPrefix(address, "unix:") || strings.HasPrefix(address, "unixs:") || isIP(address) {
		return ""
	}
	if !strings.Contains(address, "://") {
		address = "//" + address
	}
	u, err := url.Parse(address)
	if err != nil || isIP(u.Hostname()) {
		return ""
	}
	return u.Hostname()
}

func (n *Names) historyOf(address string) history {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.known[hostOf(address)]
}

// Slowest returns the slowest of the latest look-ups for some URLs or endpoints. It starts none.
func (n *Names) Slowest(addresses ...string) (slowest Delay) {
	for _, address := range addresses {
		h := n.historyOf(address)
		d := Delay{Name: hostOf(address)}
		if h.last != nil {
			d.Took = h.last.ended.Sub(h.last.began)
			d.Unanswered = h.last.err != nil
		}
		if h.running != nil && time.Since(h.running.began) > d.Took {
			d.Took = time.Since(h.running.began)
			d.Unanswered = true
		}
		if d.Took >= freshWait && d.Took > slowest.Took {
			slowest = d
		}
	}
	return slowest
}

// Measure is like Slowest, but starts new look-ups first, and waits up to 100 ms for them.
func (n *Names) Measure(addresses ...string) Delay {
	var started []*lookup
	for _, address := range addresses {
		if host := hostOf(address); host != "" {
			started = append(started, n.begin(host).running)
		}
	}
	for _, l := range started {
		select {
		case <-l.done:
		case <-time.After(freshWait - time.Since(l.began)):
		}
	}
	return n.Slowest(addresses...)
}

// AnyName stands for all names in [WithTimeoutFor] and [Names.Waited].
// It is for work that finds out by itself which servers it needs.
const AnyName = "*"

// awaited returns the look-ups that have last held up the dials to the addresses, the earliest first. The copies
// have only the times, and a running look-up ends now.
func (n *Names) awaited(addresses []string) (all []lookup) {
	wanted := map[string]bool{}
	for _, address := range addresses {
		wanted[hostOf(address)] = true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	for name, h := range n.known {
		if h.awaited == nil || !wanted[name] && !wanted[AnyName] {
			continue
		}
		// In a test with synctest, the look-up may have another clock, and a channel that must not be touched.
		l := lookup{began: h.awaited.began, ended: cmp.Or(h.awaited.ended, now)}
		if !l.began.After(now) {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, func(a, b lookup) int { return a.began.Compare(b.began) })
	return all
}

// Waited returns for how long after since DNS has held up the dials to at least one of the addresses.
func (n *Names) Waited(since time.Time, addresses ...string) (sum time.Duration) {
	for _, l := range n.awaited(addresses) {
		if l.ended.After(since) {
			sum += min(l.ended.Sub(l.began), l.ended.Sub(since))
			since = l.ended
		}
	}
	return sum
}

// WithTimeoutFor is like [WithTimeout] for calls of a client, which dials on goroutines of its own. The context ends
// d after since, plus the time for which DNS has held up the dials to the endpoints.
func WithTimeoutFor(
	ctx context.Context,
	since time.Time,
	d time.Duration,
	endpoints ...string,
) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(ctx)
	left := func() time.Duration { return d + System.Waited(since, endpoints...) - time.Since(since) }
	go func() {
		defer cancel(errExpired)
		for wait := left(); wait > 0; wait = left() {
			select {
			case <-time.After(max(wait, time.Millisecond)):
			case <-inner.Done():
				return
			}
		}
	}()
	return &expiring{ctx, inner}, func() { cancel(nil) }
}

package dial

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// freshWait is the age of a look-up from which callers get the last result instead. A healthy name server is
	// quicker, so a changed address counts at once.
	freshWait = 100 * time.Millisecond
	// keepAnswer and keepFailure are the times for which a result can stand in for a slow look-up.
	keepAnswer  = time.Minute
	keepFailure = 5 * time.Second
	// maxNames is the number of names that are remembered.
	maxNames = 1024
)

// Resolver asks the name servers. *net.Resolver implements it.
type Resolver interface {
	LookupIPAddr(ctx context.Context, host string) ([]net.IPAddr, error)
	LookupAddr(ctx context.Context, ip string) ([]string, error)
}

// Names looks up names. Each call starts a look-up, or joins the one in progress. If that look-up is slow, the call
// returns the last result, unless there is no recent one. The zero value is ready for use, by any goroutine.
type Names struct {
	Resolver Resolver // nil means net.DefaultResolver

	mu    sync.Mutex
	known map[string]history // by host name, or by IP address for reverse look-ups
}

// System has the look-ups of this process, which all depend on the same name servers.
var System = new(Names)

// history has the latest look-ups of a name. Each may be nil.
type history struct {
	running *lookup
	last    *lookup // has finished
	awaited *lookup // had no recent result to stand in for it
}

// lookup is one question to the resolver.
type lookup struct {
	began time.Time
	done  chan struct{} // closed when the fields below are set
	ended time.Time     // may also be read earlier, under Names.mu
	found []string
	err   error
}

// recent reports whether the result of a finished look-up may still be used.
func (l *lookup) recent() bool {
	if l == nil {
		return false
	}
	if l.err != nil {
		return time.Since(l.ended) < keepFailure
	}
	return time.Since(l.ended) < keepAnswer
}

// LookupHost is [Names.LookupHost] of [System].
func LookupHost(ctx context.Context, host string) ([]string, error) {
	return System.LookupHost(ctx, host)
}

// LookupHost returns the IP addresses of a host, in the order of preference.
func (n *Names) LookupHost(ctx context.Context, host string) ([]string, error) {
	if isIP(host) {
		return []string{host}, nil
	}
	return n.await(ctx, host)
}

// LookupAddr returns the names of an IP address.
func (n *Names) LookupAddr(ctx context.Context, ip net.IP) ([]string, error) {
	return n.await(ctx, ip.String())
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// await returns the result of a new look-up, or the last result.
func (n *Names) await(ctx context.Context, name string) ([]string, error) {
	defer pause(ctx)()
	h := n.begin(name)
	var slow <-chan time.Time
	if h.last.recent() {
		slow = time.After(freshWait - time.Since(h.running.began))
	}
	select {
	case <-h.running.done:
		return slices.Clone(h.running.found), h.running.err
	case <-slow:
		return slices.Clone(h.last.found), h.last.err
	case <-ctx.Done():
		return nil, &net.DNSError{
			Name:      name,
			Err:       "no answer from DNS yet",
			UnwrapErr: ctx.Err(),
			IsTimeout: expired(ctx),
		}
	}
}

// begin starts a look-up unless one is running, and returns the history with it.
func (n *Names) begin(name string) history {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.known[name]
	if h.running != nil {
		return h
	}
	h.running = &lookup{began: time.Now(), done: make(chan struct{})}
	if !h.last.recent() {
		h.awaited = h.running
	}
	n.storeLocked(name, h)
	resolver := n.Resolver
	if resolver == nil {
		resolver = net.DefaultResolver
	}
	go n.run(resolver, name, h.running)
	return h
}

// storeLocked remembers the history of a name, if there is room for it.
func (n *Names) storeLocked(name string, h history) {
	if n.known == nil {
		n.known = map[string]history{}
	}
	delete(n.known, name)
	if len(n.known) >= maxNames {
		maps.DeleteFunc(n.known, func(_ string, old history) bool { return old.running == nil && !old.last.recent() })
	}
	if len(n.known) < maxNames {
		n.known[name] = h
	}
}

// run carries out a look-up.
func (n *Names) run(r Resolver, name string, l *lookup) {
	l.found, l.err = resolve(r, name)
	n.mu.Lock()
	defer n.mu.Unlock()
	l.ended = time.Now()
	n.storeLocked(name, history{last: l, awaited: n.known[name].awaited})
	close(l.done)
}

// resolve returns the addresses of a name, or the names of an address.
func resolve(r Resolver, name string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Longest)
	defer cancel()
	if isIP(name) {
		return r.LookupAddr(ctx, name)
	}
	ips, err := r.LookupIPAddr(ctx, name)
	if err == nil && len(ips) == 0 {
		err = &net.DNSError{Name: name, Err: "no such host", IsNotFound: true}
	}
	var found []string
	for _, ip := range ips {
		found = append(found, ip.String())
	}
	return found, err
}

package client

import (
	"context"
	"crypto/x509"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/pkg/clock"
)

// renewInterval is the time between two reads of a folder with credentials.
const renewInterval = 20 * time.Second

// followRenewals replaces the connections when the certificate in a folder is no longer known, until
// the client is closed.
func (p *pool) followRenewals(f folder, known *x509.Certificate) {
	var outdated []*endpoint
	for clock.Sleep(p.ctx, renewInterval) == nil {
		if cert := f.certificate(); !cert.Equal(known) {
			p.mu.Lock()
			known, outdated = cert, slices.Clone(p.eps)
			p.mu.Unlock()
		}
		outdated = slices.DeleteFunc(outdated, p.reconnect)
	}
}

// reconnect replaces an endpoint by one with a new connection, and reports whether the old one has
// left the pool. It stays unless the server accepts the new connection.
func (p *pool) reconnect(old *endpoint) bool {
	p.mu.Lock()
	removed, movable := old.removed, p.movableLocked(old)
	p.mu.Unlock()
	if !movable {
		return removed
	}
	conn, err := p.opts.connect(old.name)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(old.ctx, max(p.opts.dialTimeout, renewInterval))
	defer cancel()
	conn.Connect()
	state := conn.GetState()
	for (state == connectivity.Idle || state == connectivity.Connecting) && conn.WaitForStateChange(ctx, state) {
		state = conn.GetState()
	}
	e := p.newEndpoint(old.name, conn)
	e.dialled = conn
	e.setsPeer = true
	p.mu.Lock()
	defer p.mu.Unlock()
	if state != connectivity.Ready || !p.movableLocked(old) {
		p.dropLocked(e)
		return old.removed
	}
	p.eps[slices.Index(p.eps, old)] = e
	p.dropLocked(old)
	p.replaced = slices.DeleteFunc(append(p.replaced, old), func(e *endpoint) bool { return e.refs == 0 })
	return true
}

// movableLocked reports whether a replacement of the endpoint does no harm. It would end all streams,
// leave long calls without checks of the member, and forget that the member is not healthy.
func (p *pool) movableLocked(e *endpoint) bool {
	return !p.pinned.Load() && !e.removed && !e.aside && !slices.ContainsFunc(e.waits, func(w *wait) bool {
		return w.moves != ifSlow && (w.stream || time.Since(w.since) > time.Second)
	})
}

// needsConnection reports whether a request asks for a lock that is renewed only while its connection lasts.
func needsConnection(req any) bool {
	switch r := req.(type) {
	case *lockpb.LockRequest:
		return r.GetLease() == 0
	case *electionpb.CampaignRequest:
		return r.GetLease() == 0
	}
	return false
}

package client

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/protocol/errtext"
)

// Times of the warnings about an outage.
const (
	outageWarningDelay = 5 * time.Second // until the first warning
	outageInterval     = time.Minute     // between further ones
)

// outage is the time since the last response of any endpoint, if calls or streams have failed since.
// The client logs a warning about it, because calls without a deadline wait until it ends.
type outage struct {
	log    *zap.Logger
	served atomic.Bool // an endpoint has answered before

	mu   sync.Mutex // held to change last
	last atomic.Pointer[failure]
}

// failure is the latest failure of an outage.
type failure struct {
	endpoint string
	err      error
	since    time.Time // time of the first failure
	warn     time.Time // time of the next warning
	warned   bool
}

// failed records that an endpoint could not serve a call or a stream.
func (o *outage) failed(endpoint string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	f := &failure{
		endpoint: endpoint,
		err:      err,
		since:    now,
		warn:     now.Add(outageWarningDelay),
	}
	if before := o.last.Load(); before != nil {
		f.since = before.since
		f.warn = before.warn
		f.warned = before.warned
	}
	if !now.Before(f.warn) {
		o.log.Warn("no endpoint serves this client; it keeps trying", zap.String("endpoint", endpoint),
			zap.String("reason", errtext.Message(err)), zap.Duration("for", now.Sub(f.since).Round(time.Second)))
		f.warn = now.Add(outageInterval)
		f.warned = true
	}
	o.last.Store(f)
}

// waited records that the context of a call ended while the call waited for its endpoint. It returns the failure of
// DNS or of the calls before it, which is the reason, or nil if there is none.
func (o *outage) waited(method, endpoint string, err error) *CallError {
	if d := dial.System.Slowest(endpoint); d.Unanswered && d.Took >= dial.Slow {
		o.failed(endpoint, status.Errorf(codes.Unavailable, "lookup %s: DNS is slow or down", d.Name))
	}
	if f := o.last.Load(); f != nil {
		o.failed(f.endpoint, f.err)
		return &CallError{Method: method, Endpoint: f.endpoint, Err: f.err}
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		o.failed(endpoint, err)
	}
	return nil
}

// answered records a response of an endpoint, which ends the outage.
func (o *outage) answered() {
	if o.last.Load() == nil && o.served.Load() { // as for almost all calls
		return
	}
	o.served.Store(true)
	o.mu.Lock()
	defer o.mu.Unlock()
	if f := o.last.Swap(nil); f != nil && f.warned {
		o.log.Info("an endpoint serves this client again", zap.Duration("after", time.Since(f.since).Round(time.Second)))
	}
}

// ErrCredentialsExpired matches the result of [Client.Outage] if a server has refused the client's certificate as expired.
var ErrCredentialsExpired = errors.New("client: the credentials have expired")

// Outage returns the last failure to reach the cluster, or nil if an endpoint has responded since. It makes no call.
//
// Watches, and calls without a deadline, wait during an outage and return no error. So call Outage in a health check,
// or from a timer. Most outages end automatically, but [ErrCredentialsExpired] lasts until the credentials are renewed.
func (c *Client) Outage() error {
	f := c.outage.last.Load()
	switch {
	case f == nil:
		return nil
	case errtext.CertificateExpired(f.err):
		return fmt.Errorf("%w: %s: %w", ErrCredentialsExpired, f.endpoint, f.err)
	}
	return fmt.Errorf("client: %s does not serve this client: %w", f.endpoint, f.err)
}

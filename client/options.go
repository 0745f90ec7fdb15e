package client

import (
	"context"
	"crypto/tls"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/url"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/userfile"
)

// Default values of the options.
const (
	DefaultDialTimeout      = 3 * time.Second
	DefaultKeepAliveTime    = 10 * time.Second
	DefaultKeepAliveTimeout = 3 * time.Second
	DefaultMaxSendBytes     = 2 << 20
	DefaultMaxReceiveBytes  = math.MaxInt32
	DefaultWatchBufferBytes = 4 << 20
)

// Option configures [New] or [NewFromConn].
type Option func(*options) error

// options are the values that the Options have set. They never change after New.
type options struct {
	// secure has the credentials of WithTLS or WithTLSFiles. It may be nil.
	secure  credentials.TransportCredentials
	onlyTLS bool // plain endpoints are errors
	token   string
	// credentials returns the user name and the password for a login. It is nil without them.
	credentials func(ctx context.Context) (user, password string, err error)
	// credentialsChange means that credentials may return others next time.
	credentialsChange bool

	dialTimeout      time.Duration
	keepAliveTime    time.Duration
	keepAliveTimeout time.Duration
	maxSend          int
	maxReceive       int
	watchBuffer      int64
	retry            RetryPolicy
	idleChecks       time.Duration
	autoSync         time.Duration
	httpProxy        func(*http.Request) (*url.URL, error) // nil = none
	dialer           func(ctx context.Context, network, address string) (net.Conn, error)
	dialOptions      []grpc.DialOption
	noBatches        bool
	log              *zap.Logger
	// permanent is the function of WithPermanentErrors, or nil.
	permanent func(endpoint string, err error) error
}

// newOptions returns the default values with the options applied, or the first error of an option.
func newOptions(list []Option) (options, error) {
	o := options{
		dialTimeout:      DefaultDialTimeout,
		keepAliveTime:    DefaultKeepAliveTime,
		keepAliveTimeout: DefaultKeepAliveTimeout,
		maxSend:          DefaultMaxSendBytes,
		maxReceive:       DefaultMaxReceiveBytes,
		watchBuffer:      DefaultWatchBufferBytes,
		idleChecks:       time.Minute,
		retry:            DefaultRetryPolicy(),
		dialer:           userfile.CurrentWorkDir().Dialer(dial.Dial),
		log:              zap.NewNop(),
	}
	for _, set := range list {
		if err := set(&o); err != nil {
			return o, fmt.Errorf("client: %w", err)
		}
	}
	if o.token != "" && o.credentials != nil {
		return o, fmt.Errorf("client: WithToken and WithCredentials cannot be used together")
	}
	return o, nil
}

// WithTLS sets the TLS configuration for endpoints of the forms https://, unixs:// and host:port,
// and encrypts the last of these, too. Endpoints of the forms http:// and unix:// are never
// encrypted. The configuration must not be changed later. Without this option and [WithTLSFiles],
// https:// endpoints are verified with the root certificates of the system.
func WithTLS(config *tls.Config) Option {
	return func(o *options) error {
		if config == nil {
			return fmt.Errorf("WithTLS needs a configuration; omit the option for plaintext connections")
		}
		o.secure = credentials.NewTLS(config)
		o.onlyTLS = false
		return nil
	}
}

// WithTLSFiles is like [WithTLS] with certificates from files:
//
//	client.WithTLSFiles(transport.TLSOptions{TrustedCAFile: "ca.pem", CertFile: "me.pem", KeyFile: "me-key.pem"})
//
// The client reads the files again for each new connection. So certificates can be replaced while
// the program runs, and open connections stay open. If both options are given, the last one
// applies. With an Issuer, endpoints without TLS are errors.
func WithTLSFiles(files transport.TLSOptions) Option {
	return func(o *options) error {
		t, err := files.Client()
		if err != nil {
			return err
		}
		o.secure = t.Credentials()
		o.onlyTLS = files.Issuer != nil
		return nil
	}
}

// WithCredentials sets a user name and a password. The client fetches a token for the first call,
// and a new one when the server refuses the token. If authentication is disabled, calls are sent
// without a token. Watches, keepers and waits for locks continue across a new login.
// [WithCredentialsFrom] is for passwords that change while the program runs.
func WithCredentials(user, password string) Option {
	return func(o *options) error {
		if user == "" {
			return fmt.Errorf("WithCredentials needs a user name")
		}
		o.credentials = func(context.Context) (string, string, error) { return user, password, nil }
		o.credentialsChange = false
		return nil
	}
}

// WithCredentialsFrom is like [WithCredentials] for a password that may change while the client is in
// use. The client calls the function for each login, one at a time.
//
// When a password changes, the server refuses the earlier tokens, and the client logs in again. Until
// the function returns the new password, calls return errs.ErrAuthFailed. Watches and keepers do not
// end, but try again.
func WithCredentialsFrom(credentials func(ctx context.Context) (user, password string, err error)) Option {
	return func(o *options) error {
		if credentials == nil {
			return fmt.Errorf("WithCredentialsFrom needs a function")
		}
		o.credentials = credentials
		o.credentialsChange = true
		return nil
	}
}

// WithToken sends a given token, such as a signed JWT, with every call. The client does not renew
// it.
func WithToken(token string) Option {
	return func(o *options) error { o.token = token; return nil }
}

// WithDialTimeout sets the time limit for a dial, and for the handshakes after it. The default is
// [DefaultDialTimeout]. When it passes, calls prefer other endpoints and the client tries again. A slow endpoint is
// still reached: waiting for DNS does not count, a slow dial continues beside the next ones, and the limit for
// handshakes triples after each timeout, up to 30 s.
func WithDialTimeout(d time.Duration) Option {
	return func(o *options) error { return positive(&o.dialTimeout, d, "WithDialTimeout") }
}

// shortestKeepAlive is the shortest interval of pings that gRPC allows.
const shortestKeepAlive = 10 * time.Second

// WithKeepAlive sets when to ping a connection that has calls in flight but receives nothing, and
// how long to wait for the response before closing the connection. An interval below 10 s is
// raised to 10 s. The defaults are [DefaultKeepAliveTime] and [DefaultKeepAliveTimeout].
//
// A load balancer may answer pings itself, so the client also checks silent watches and waits for locks at this
// interval.
func WithKeepAlive(interval, timeout time.Duration) Option {
	return func(o *options) error {
		if err := positive(&o.keepAliveTime, interval, "WithKeepAlive"); err != nil {
			return err
		}
		o.keepAliveTime = max(o.keepAliveTime, shortestKeepAlive)
		return positive(&o.keepAliveTimeout, timeout, "WithKeepAlive")
	}
}

// WithMaxSendBytes sets the maximum size of a request. The default is [DefaultMaxSendBytes].
func WithMaxSendBytes(n int) Option {
	return func(o *options) error { return positive(&o.maxSend, n, "WithMaxSendBytes") }
}

// WithMaxReceiveBytes sets the maximum size of a response. The default is [DefaultMaxReceiveBytes].
func WithMaxReceiveBytes(n int) Option {
	return func(o *options) error { return positive(&o.maxReceive, n, "WithMaxReceiveBytes") }
}

// WithWatchBufferBytes sets how much a watcher buffers for a slow reader: the size of keys and
// values, and 64 bytes for each event. A single response may be larger. The default is
// [DefaultWatchBufferBytes].
func WithWatchBufferBytes(n int64) Option {
	return func(o *options) error { return positive(&o.watchBuffer, n, "WithWatchBufferBytes") }
}

// WithRetry sets how calls are repeated. The default is [DefaultRetryPolicy].
func WithRetry(p RetryPolicy) Option {
	return func(o *options) error {
		if err := p.validate(); err != nil {
			return err
		}
		o.retry = p
		return nil
	}
}

// WithIdleChecks sets the longest time between two checks of a member at which a watch or a lock
// waits in silence. With one second, even a watch of keys that rarely change leaves a silent member
// within two seconds. A check is one small read. The default is a minute, and 15 s for locks, so
// that thousands of idle clients cost little. A client with one endpoint makes no checks.
//
// Every client also asks a watch stream for a sign of life when it has been silent for this interval, or for that of
// [WithKeepAlive] if that is shorter. Behind a load balancer, a stream without an answer is replaced 3 s later.
// Any stream is replaced after 80 s without a response.
func WithIdleChecks(interval time.Duration) Option {
	return func(o *options) error { return positive(&o.idleChecks, interval, "WithIdleChecks") }
}

// WithAutoSync calls [Client.Sync] at an interval. By default the client does not call it.
func WithAutoSync(interval time.Duration) Option {
	return func(o *options) error { return positive(&o.autoSync, interval, "WithAutoSync") }
}

// WithDialer sets the function that opens connections. network is "tcp" or "unix". The function
// must return when its context ends, and may be called concurrently.
func WithDialer(dial func(ctx context.Context, network, address string) (net.Conn, error)) Option {
	return func(o *options) error {
		if dial == nil {
			return fmt.Errorf("WithDialer needs a function")
		}
		o.dialer = dial
		return nil
	}
}

// WithPermanentErrors sets a function for programs that end soon. The client calls it after each call that failed to
// reach an endpoint, until a call succeeds for the first time. If the function returns an error, the client tries each
// of the other endpoints once, and then returns that error. By default the client tries again after all errors of
// connections, because even a wrong certificate can be replaced.
func WithPermanentErrors(permanent func(endpoint string, err error) error) Option {
	return func(o *options) error { o.permanent = permanent; return nil }
}

// WithGRPC adds options for gRPC connections, such as interceptors. They override the options that
// the client sets. Prefer [WithDialer] to a dialer of gRPC, whose attempts get at least 20 s.
func WithGRPC(opts ...grpc.DialOption) Option {
	return func(o *options) error { o.dialOptions = append(o.dialOptions, opts...); return nil }
}

// WithoutBatches makes each call a gRPC call of its own. By default a busy client sends its small reads and writes over
// one stream to each member, which takes less CPU time on both sides. Use the option if a proxy must see each call, for
// example to count or balance them. Writes still run exactly once.
//
// # Batches
//
// No call waits for a batch to fill, or for another call. Writes in batches go to the leader, and reads in batches go
// to the endpoints in turns of 256.
//
// These calls are always plain ones: requests above 16 KiB, reads of ranges, and writes that return pairs. A read whose
// response exceeds 16 KiB is sent again as a plain call. Reads then stay plain until none has been that large
// for 10 s. If a proxy cuts the stream, the client sends its calls again as plain ones in the same attempt.
//
// Calls are also plain ones with [WithGRPC], with lower limits of sizes than 512 KiB for requests or the default for
// responses, with gRPC metadata in their context, and at servers without batches.
//
// Writes and batches use the gRPC service coordd.Calls. If a proxy refuses that service, or drops the metadata
// coordd-write-bin, the client uses the service KV. A proxy sees batches as one long call, and the client adapts to
// its limits.
func WithoutBatches() Option {
	return func(o *options) error { o.noBatches = true; return nil }
}

// Logger returns the logger of [WithLogger], or one that discards everything.
func (c *Client) Logger() *zap.Logger { return c.opts.log }

// WithLogger sets the logger for messages about endpoints and streams, such as a warning while no endpoint
// can be reached. By default the client logs nothing.
func WithLogger(log *zap.Logger) Option {
	return func(o *options) error {
		if log != nil {
			o.log = log
		}
		return nil
	}
}

// positive sets dst to v, or returns an error if v is not greater than zero.
func positive[T int | int64 | time.Duration](dst *T, v T, name string) error {
	if v <= 0 {
		return fmt.Errorf("%s: value must be greater than zero, got %v", name, v)
	}
	*dst = v
	return nil
}

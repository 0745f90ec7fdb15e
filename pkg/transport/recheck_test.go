package transport

import (
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
)

func TestExpiryEndsConnection(t *testing.T) {
	for name, c := range map[string]struct {
		client, ca time.Duration // validities
		end        bool
	}{
		"client":            {time.Hour, 2 * time.Hour, true},
		"CA":                {2 * time.Hour, time.Hour, true},
		"without an option": {time.Hour, time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ca := testcert.New(t)
				ca.Extend(c.ca)
				options := issued(ca, t.TempDir(), "server", "127.0.0.1")
				options.TrustedCAFile = ca.File
				options.EndAtExpiry = c.end
				ca.Validity = c.client
				files := issued(ca, t.TempDir(), "app")
				files.TrustedCAFile = ca.File
				app := clientTLS(t, files)
				rejected := make(chan Rejection, 1)
				o := collect([]Option{WithTLS(serverTLS(t, options)), WithReject(func(r Rejection) { rejected <- r })})
				near, far := net.Pipe()
				defer near.Close()
				go func() {
					if conn, err := o.secure(t.Context(), far); err == nil {
						_, _ = io.Copy(conn, conn)
						_ = conn.(*tls.Conn).NetConn().Close()
					}
				}()
				conn := must.Get(app.Handshake(t.Context(), near, "127.0.0.1"))(t)
				works := func() bool {
					_, err := conn.Write([]byte{'x'})
					return err == nil && readByte(conn) == nil
				}

				time.Sleep(time.Hour - time.Second)
				if !works() {
					t.Fatal("the connection has ended before the expiry")
				}
				time.Sleep(2 * recheckInterval)
				if works() == c.end {
					t.Fatalf("after the expiry, the connection works: %v", c.end)
				}
				if c.end && !strings.Contains((<-rejected).Err.Error(), "expired at") {
					t.Error("the rejection does not name the expiry")
				}
			})
		})
	}
}

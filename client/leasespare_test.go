package client_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The balancer has not noticed the fault yet, and leads further streams to the member that hangs.
func TestSessionOutlivesStraySpares(t *testing.T) {
	testenv.SkipLong(t)
	for strays := range 7 {
		t.Run(fmt.Sprint(strays), func(t *testing.T) {
			withBalancer(t, func(b *balancer) {
				s := must.Get(concurrency.NewSession(b.t.Context(), b.client(1), concurrency.WithTTL(10*time.Second)))(b.t)
				defer s.Close()
				time.Sleep(3 * time.Second) // shortly before the next renewal
				synctest.Wait()
				b.mu.Lock()
				b.stray, b.strays = services.Lease_LeaseKeepAlive_FullMethodName, strays
				b.mu.Unlock()
				b.hang()
				time.Sleep(30 * time.Second)
				must.OK(b.t, s.Err())
				// The first stream, the strays, and the winner, which stays.
				if got := b.count(services.Lease_LeaseKeepAlive_FullMethodName); got != strays+2 {
					b.t.Errorf("the client has opened %d streams", got)
				}
			})
		})
	}
}

func TestSparesBecomeRare(t *testing.T) {
	withBalancer(t, func(b *balancer) {
		c := b.client(1)
		<-c.KeepAlive(b.t.Context(), client.LeaseID(must.Get(c.Grant(b.t.Context(), 3))(b.t).ID)).Renewed()
		b.delay.Store(int64(time.Hour))
		time.Sleep(time.Minute)
		if got := b.count(services.Lease_LeaseKeepAlive_FullMethodName); got < 10 || got > 40 {
			b.t.Errorf("the client has opened %d streams in a minute", got)
		}
	})
}

package embed

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

// While the files of certificates hang, reports have the last ones, and only one goroutine waits for the disk.
func TestReportWithHangingCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l certificateList
		l.last.Store(&coorddpb.Setup{Certificates: []*coorddpb.Certificate{{Subject: "old"}}})
		var reads atomic.Int64
		disk := make(chan string)
		check := func(subject string, wait time.Duration, wantReads int64) {
			t.Helper()
			begin := time.Now()
			list := l.list(func() *coorddpb.Setup {
				reads.Add(1)
				return &coorddpb.Setup{Certificates: []*coorddpb.Certificate{{Subject: <-disk}}}
			}).Certificates
			if took := time.Since(begin); len(list) != 1 || list[0].Subject != subject || took != wait || reads.Load() != wantReads {
				t.Fatalf("got %v after %v and %d reads, want %s after %v and %d", list, took, reads.Load(), subject, wait, wantReads)
			}
			list[0].Subject = "changed by the caller"
		}
		check("old", certificateWait, 1)
		for range 100 {
			check("old", 0, 1)
		}
		disk <- "late"
		synctest.Wait()
		check("late", certificateWait, 2)
		disk <- "late"
		synctest.Wait()
		time.AfterFunc(99*time.Millisecond, func() { disk <- "new" })
		time.AfterFunc(time.Millisecond, func() { check("new", 98*time.Millisecond, 3) }) // waits for the same read
		check("new", 99*time.Millisecond, 3)
		synctest.Wait()
	})
}

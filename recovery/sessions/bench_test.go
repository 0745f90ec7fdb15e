package sessions

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
)

// Each session has a key of its own, and waits for the same lock.
func BenchmarkEndInPlace(b *testing.B) {
	for _, sessions := range []int64{10_000, 100_000} {
		b.Run(fmt.Sprint(sessions), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				d := newData(b, member.MaxLevel)
				for id := int64(1); id <= sessions; id++ {
					d.grant(id, 60)
					d.put(fmt.Sprint("service/", id), "address", id)
					d.put(fmt.Sprintf("lock/%x", id), "", id)
				}
				must.OK(b, d.Commit(true))
				b.StartTimer()
				if r := must.Get(EndInPlace(d.Machine))(b); int64(r.Ended) != sessions {
					b.Fatalf("%d sessions have ended", r.Ended)
				}
			}
		})
	}
}

package peer

import "testing"

// A copy of a member tells its own URL. Calls must stay where the stream has found the member.
func TestCallsStayAtTheStream(t *testing.T) {
	const stored = "http://original:2380"
	for try := range 4 {
		r := &remote{urls: []string{stored}, told: []string{stored}, try: try}
		r.connected(route{url: stored})
		if r.told = []string{"http://copy:2380"}; r.addressLocked(r.bulkAt) != stored {
			t.Errorf("after %d tries, calls go to %s", try, r.addressLocked(r.bulkAt))
		}
	}
}

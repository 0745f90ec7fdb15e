package raftnode

import (
	"errors"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// readAll returns the number of entries that the leader can read after an index.
func (h *holding) readAll(after uint64) (n int, _ error) {
	for {
		entries, err := h.lead.node.ReadApplied(h.t.Context(), after+1, 50<<10)
		if err != nil || len(entries) == 0 {
			return n, err
		}
		for _, e := range entries {
			if n, after = n+1, after+1; e.GetIndex() != after {
				h.t.Fatalf("got entry %d, want %d", e.GetIndex(), after)
			}
		}
	}
}

func TestReaderPin(t *testing.T) {
	for name, end := range map[string]func(h *holding){
		"its limit": func(h *holding) { h.write(60) },
		"the disk":  func(h *holding) { h.spare.Store(0) },
	} {
		t.Run(name, func(t *testing.T) {
			pinTest(t, func(t *testing.T, h *holding) {
				h.late.restart()
				h.same()
				h.data.Store(0)
				h.tune(func(c *Config) { c.ReaderBytes = 1500 << 10 })
				after := h.lead.state().index
				must.OK(t, h.lead.node.Pin(t.Context(), after))
				h.write(40)
				if n, err := h.readAll(after); n != 40 || err != nil || h.lead.log.HeldBytes() == 0 || h.other.log.HeldBytes() == 0 {
					t.Fatalf("read %d entries (%v); the leader holds %d bytes, a follower %d", n, err, h.lead.log.HeldBytes(), h.other.log.HeldBytes())
				}
				end(h)
				h.awaitNothingHeld()
				if _, err := h.readAll(after); !errors.Is(err, ErrGone) {
					t.Errorf("after the end of the hold: %v", err)
				}
			})
		})
	}
}

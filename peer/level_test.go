package peer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
)

// A member whose release is too old for the cluster can neither send nor receive messages.
func TestOldReleaseIsRefused(t *testing.T) {
	old := newEnd(t, 1, "", func(*Config) {})
	newer := newEnd(t, 2, "", func(c *Config) { c.Level = func() member.Level { return member.MaxLevel + 1 } })
	const reason = "member 1 is refused: the cluster has format level"
	for _, ends := range [][2]*end{{newer, old}, {old, newer}} {
		ends[0].knows(ends[1])
		poll(t, "logged", func() bool {
			return slices.ContainsFunc(ends[0].logs.All(), func(l observer.LoggedEntry) bool {
				return strings.Contains(fmt.Sprint(l.ContextMap()["error"]), reason)
			})
		})
	}
	if !old.tr.ActiveSince(2).IsZero() || !newer.tr.ActiveSince(1).IsZero() {
		t.Error("the members are connected")
	}
	if _, err := old.tr.HashKV(t.Context(), 2, &rpcpb.HashKVRequest{}); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("a call: %v", err)
	}
}

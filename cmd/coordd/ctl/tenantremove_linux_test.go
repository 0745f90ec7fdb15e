package ctl

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestTenantRemoveAsks(t *testing.T) {
	keyboard, in := openTerminal(t)
	tl := newNamingTool(t)
	tl.succeed("tenant add a:pw --keys 9", "put /tenants/a/k v")
	for _, answer := range []string{"\n", "no\n", "y\n"} {
		err := tl.runWithInput(testnode.Context(t), in, func(text string) {
			if text == `Delete tenant "a" and 1 key below /tenants/a/? [y/N] ` {
				must.Get(keyboard.WriteString(answer))(t)
			}
		}, "tenant", "remove", "a")
		removed := !strings.Contains(tl.succeed("get / --prefix"), "/tenants/a/k")
		if want := answer == "y\n"; removed != want || (err == nil) != want {
			t.Fatalf("answer %q: got %v, and the key is removed: %v", answer, err, removed)
		}
	}
}

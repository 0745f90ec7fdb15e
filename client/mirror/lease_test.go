package mirror_test

import (
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/internal/test/must"
)

// The keys with leases arrive either in the first comparison or as events.
func TestOneWarningOfLeases(t *testing.T) {
	for _, asEvents := range []bool{false, true} {
		p := newPair(t)
		from := p.from.Client()
		var warnings []string
		m := p.recorded(from, mirror.OnWarning(func(text string) { warnings = append(warnings, text) }))
		p.put(t, p.from, "s/a=1")
		if asEvents {
			p.run(t, m, "s/", "s/")
		}
		for _, key := range []string{"outside", "s/b", "s/c"} {
			must.Get(from.Put(t.Context(), key, "v", client.WithTTL(time.Hour)))(t)
		}
		p.run(t, m, "s/", "s/")
		if len(warnings) != 1 || !strings.Contains(warnings[0], `leases, such as "s/b"`) {
			t.Errorf("as events: %v, warnings: %q", asEvents, warnings)
		}
	}
}

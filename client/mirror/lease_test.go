package mirror_test

import (
	"fmt"
	"maps"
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

// The locks of the source are not copied, and those of the destination are neither extra keys nor deleted.
func TestLocksAreSkipped(t *testing.T) {
	p := newPair(t)
	lock := func(c *client.Client, name string) string {
		id := must.Get(c.Grant(p.ctx, 3600))(t).ID
		key := fmt.Sprintf("%s/%x", name, id)
		must.Get(c.Put(p.ctx, "s/"+key, "", client.WithLease(client.LeaseID(id))))(t)
		return key
	}
	want := map[string]string{lock(p.to.Client(), "own"): ""}
	var warnings []string
	m := p.recorded(p.from.Client(), mirror.OnWarning(func(text string) { warnings = append(warnings, text) }))
	for _, step := range []string{"compared", "followed"} {
		lock(p.from.Client(), step)
		p.put(t, p.from, "s/data="+step)
		p.run(t, m, "s/data", "s/data")
		if want["data"] = step; !maps.Equal(p.read(t, p.to, "s/"), want) {
			t.Errorf("the copy has %v, want %v", p.read(t, p.to, "s/"), want)
		}
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], `such as "s/compared/`) {
		t.Errorf("warnings: %q", warnings)
	}
}

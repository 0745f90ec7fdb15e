package embed

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/doctor"
)

// Doctor compares the marked settings of real members by their effect, not by their spelling.
func TestSharedSettings(t *testing.T) {
	t.Parallel()
	network := NewNetwork()
	var cfgs []*Config
	for i := range 3 {
		cfgs = append(cfgs, memberConfig(t, network, t.TempDir(), i))
	}
	cfgs[0].QuotaBytes, cfgs[1].QuotaBytes, cfgs[2].QuotaBytes = 0, 2<<30, 0
	cfgs[0].AutoCompactionRetention, cfgs[1].AutoCompactionRetention = "48", "2d"
	cfgs[2].AutoCompactionMode, cfgs[2].AutoCompactionRetention = "revision", "48"
	cfgs[1].KeepPeerURLs = true
	n := startAll(t, cfgs)[0]
	for ctx := testContext(t); ; {
		d, err := n.Client().Describe(ctx, "")
		wantNoError(t, err, "describe")
		if slices.ContainsFunc(doctor.Summarize(d).Members, func(m doctor.Member) bool { return !m.Answers || !strings.HasPrefix(m.Name, "m") }) {
			continue
		}
		var got []string
		for _, f := range doctor.Examine([]doctor.Answer{{Description: d}}, nil) {
			if f.Check == "settings-differ" {
				got = append(got, f.Seen)
			}
		}
		a, b, c := cfgs[0].Name, cfgs[1].Name, cfgs[2].Name
		if want := []string{
			fmt.Sprintf("The voters differ in --keep-peer-urls: false on %s and %s; true on %s.", a, c, b),
			fmt.Sprintf("The voters differ in --auto-compaction-retention: 48h0m0s on %s and %s; 48 revisions on %s.", a, b, c),
		}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		return
	}
}

package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/secret"
)

func TestFindingsSayThatAListIsCut(t *testing.T) {
	for _, room := range []int{0, 1} {
		d := healthy(1)
		r := d.Members[0].Report
		r.Setup.Secrets = []string{"old", "new"}
		for i := range secret.MaxReported - room {
			used := &coorddpb.UsedCredentials{User: fmt.Sprint(i), Secret: "new", ExpiryUnixMs: r.UnixMs + 1e9, LifetimeMs: 1e9}
			r.Setup.Credentials = append(r.Setup.Credentials, used)
		}
		for i := range reportedRefusals - room {
			r.Refusals = append(r.Refusals, &coorddpb.Refusal{Client: fmt.Sprint(i), Flag: "max-client-calls"})
		}
		seen := ""
		for _, f := range Examine([]Answer{{Description: d}}, nil) {
			seen += f.Seen
		}
		for _, remark := range []string{"may be incomplete", "more such clients"} {
			if strings.Contains(seen, remark) != (room == 0) {
				t.Errorf("with room for %d more, %q is wrong or missing: %s", room, remark, seen)
			}
		}
	}
}

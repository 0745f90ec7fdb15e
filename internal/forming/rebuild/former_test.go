package rebuild

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/member"
)

func TestVotersThatASecondRebuildAwaits(t *testing.T) {
	// Each member is NAME@HOST.
	parse := func(text string) (name string, urls []string) {
		name, host, _ := strings.Cut(text, "@")
		return name, []string{"http://" + host}
	}
	for name, c := range map[string]struct{ voters, rebuilt, here, want string }{
		"in place":      {"m1@a m2@b m3@c", "m1@a", "m1@a", "[http://a http://b http://c]"},
		"default names": {"default@a default@b default@c", "default@a", "default@a", "[http://a http://b http://c]"},
		"replacement":   {"m1@a m2@b m3@c", "m1@a", "m2@d", "[http://a http://c]"},
		"read replica":  {"m1@a m2@b m3@c", "m4@d", "m4@d", "[http://d http://a http://b http://c]"},
		"staging":       {"m1@a m2@b m3@c", "m1@d", "m1@d", "[http://d]"},
	} {
		made := &coorddpb.Rebuild{ExpectedVoters: 3}
		for voter := range strings.FieldsSeq(c.voters) {
			name, urls := parse(voter)
			made.Voters = append(made.Voters, &coorddpb.FormerVoter{Name: name, PeerUrls: urls})
		}
		s := dir(1, "1")
		s.record.Predecessor = &peerpb.Predecessor{Rebuild: made}
		s.members = []*member.Member{{ID: 1}}
		s.members[0].Name, s.members[0].PeerURLs = parse(c.rebuilt)
		r := &rebuilding{facts: facts{own: s, sources: []*Source{s}}}
		r.Name, r.PeerURLs = parse(c.here)
		if name == "read replica" {
			r.Addresses = []ask.Address{{URL: "http://a"}, {URL: "http://b"}, {URL: "http://c"}}
		}
		var urls []string
		for _, m := range r.formerMembers(s) {
			urls = append(urls, m.PeerURLs...)
		}
		if got := fmt.Sprint(urls); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

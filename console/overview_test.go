package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testnode"
)

// The commands of findings have the flags for the way in which the visitor has come.
func TestFindingFlags(t *testing.T) {
	ca := testcert.New(t)
	server, root := ca.Issue(t.TempDir(), "member", "127.0.0.1"), ca.Issue(t.TempDir(), "root")
	secure := newSite(t, func(c *embed.Config) {
		c.ListenClientURLs = []string{"https://127.0.0.1:0"}
		c.ClientTLS = embed.TLSOptions{CertFile: server.CertFile, KeyFile: server.KeyFile, ClientCertAuth: true, TrustedCAFile: ca.File}
	})
	secure.web.Transport = &http.Transport{TLSClientConfig: clientTLS(t, ca.File, root)}
	for s, flags := range map[*site]string{newSite(t, nil): "", secure: " --cacert CA_FILE --cert CERT_FILE --key KEY_FILE"} {
		check := func(flags string) {
			t.Helper()
			if _, text := s.call("overview", query{}); !strings.Contains(text, "--endpoints "+s.node.ClientURLs()[0]+flags+`"`) {
				t.Errorf("no command ends with %q: %s", flags, text)
			}
		}
		alarm := &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, Alarm: rpcpb.AlarmType_NOSPACE, MemberID: 1}
		s.must(services.NewMaintenanceClient(s.node.Conn()).Alarm(testnode.Context(t), alarm))
		check(flags)
		s.enableAuth()
		s.logIn("root")
		check(flags + " --user root")
	}
}

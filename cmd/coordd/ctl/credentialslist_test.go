package ctl

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/secret"
)

// fixedDescription is a server that always sends the same description.
type fixedDescription struct {
	services.UnimplementedDiagnosticsServer
	description *coorddpb.DescribeResponse
}

func (f fixedDescription) Describe(context.Context, *coorddpb.DescribeRequest) (*coorddpb.DescribeResponse, error) {
	return f.description, nil
}

func TestCredentialsListSaysThatItIsCut(t *testing.T) {
	const full = secret.MaxReported
	tl := newTool(t)
	for name, c := range map[string]struct {
		live, expired, refused int
		lacks                  string
	}{
		"below the limit": {full - 1, 0, full - 1, ""},
		"live":            {full, 0, 0, "some that are in use"},
		"expired":         {1, full - 1, 0, "expired, replaced or refused ones"},
		"refused":         {1, 0, full, "expired, replaced or refused ones"},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := testnode.Context(t)
			d := must.Get(tl.node.Client().Describe(ctx, ""))(t)
			r := d.Members[0].Report
			credentials := func(user string, n int, leftMs int64) (list []*coorddpb.UsedCredentials) {
				for i := range n {
					list = append(list, &coorddpb.UsedCredentials{
						User: fmt.Sprint(user, i), ExpiryUnixMs: r.UnixMs + leftMs, LifetimeMs: 1e6, IdleMs: max(-2*leftMs, 0),
					})
				}
				return list
			}
			r.Setup.Credentials = append(credentials("live", c.live, 1e6), credentials("expired", c.expired, -1e9)...)
			r.Setup.RefusedCredentials = credentials("refused", c.refused, -1e9)

			server := grpc.NewServer()
			services.RegisterDiagnosticsServer(server, fixedDescription{description: d})
			ln := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
			go func() { _ = server.Serve(ln) }()
			defer server.Stop()

			for _, format := range []string{"simple", "json"} {
				out, warning, code := tl.runWith(ctx, new(net.Dialer).DialContext,
					"credentials", "--list", "-w", format, "--endpoints", ln.Addr().String())
				if code != 0 || !strings.Contains(out, "live0") {
					t.Fatalf("%s: exit %d: %s%.200s", format, code, warning, out)
				}
				cut := c.lacks != ""
				if strings.Contains(warning, "so the list may lack "+c.lacks) != cut {
					t.Errorf("%s: warning %q, want one about %q", format, warning, c.lacks)
				}
				if format == "json" && strings.Contains(out, `"incomplete"`) != cut {
					t.Errorf("the field incomplete must exist exactly if the list is cut (%v)", cut)
				}
			}
		})
	}
}

func TestCredentialsBlameOnlySilentMembers(t *testing.T) {
	inLab(t, func(l *lab) {
		const list = "credentials --list --endpoints m1:2379,m2:2379,m3:2379"
		l.found("m1", "m2", "m3")
		l.sever("m1", "m2", true)
		l.sever("m1", "m3", true)
		l.settle()
		if out := l.want(list, 0); strings.Contains(out, "did not answer") {
			l.t.Errorf("each member answers at its endpoint, but the output is:\n%s", out)
		}
		l.stop("m3")
		if out := l.want(list, 0, "member m3 did not answer"); strings.Count(out, "did not answer") != 1 {
			l.t.Errorf("only m3 is silent, but the output is:\n%s", out)
		}
	})
}

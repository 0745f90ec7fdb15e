package ctl

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
)

// runSkewed runs a command line as if the clock of the command were ahead of the member's, and returns its output.
func (l *lab) runSkewed(ahead time.Duration, line string) string {
	l.t.Helper()
	skew := func(ctx context.Context, m string, req, resp any, c *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
		if r, ok := req.(*coorddpb.RevisionAtRequest); ok {
			t := must.Get(time.Parse(time.RFC3339, r.Time))(l.t)
			req = &coorddpb.RevisionAtRequest{Time: t.Add(ahead).Format(time.RFC3339Nano)}
		}
		err := call(ctx, m, req, resp, c, o...)
		if d, ok := resp.(*coorddpb.DescribeResponse); ok && err == nil {
			d.Members[0].Report.UnixMs -= ahead.Milliseconds()
		}
		return err
	}
	var out strings.Builder
	root := &cobra.Command{Use: "coordd"}
	root.SetOut(&out)
	root.SetErr(&out)
	root.AddCommand(commands(&settings{
		lookup: func(name string) (string, bool) { v, ok := l.env[name]; return v, ok },
		connection: connection{extra: []client.Option{
			client.WithDialer(l.dialClient), client.WithGRPC(grpc.WithChainUnaryInterceptor(skew)),
		}},
	})...)
	root.SetArgs(strings.Fields(line))
	must.OK(l.t, root.ExecuteContext(l.t.Context()))
	return out.String()
}

func TestRelativeTimeWithDifferentClocks(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		// The revisions 2, 3 and 4 are three, two and one minutes old.
		l.writeByMinute()
		dated := time.Now().Add(-90 * time.Second).Format(time.RFC3339)
		for _, c := range []struct {
			ahead      time.Duration
			line, want string
			warns      bool
		}{
			{0, "revert k/a --dry-run --at 90s", "is revision 3.", false},
			{3 * time.Hour, "revert k/a --dry-run --at 90s", "is revision 4.", true},
			{3 * time.Hour, "revert k/a --dry-run --at " + dated, "is revision 4.", false},
			{-80 * time.Second, "compaction --at 90s", "compacted revision 2", true},
			{3 * time.Hour, "compaction --at 90s", "compacted revision 3", true},
			{0, "compaction --at 30s", "compacted revision 4", false},
		} {
			out := l.runSkewed(c.ahead, c.line)
			if !strings.Contains(out, c.want) || strings.Contains(out, "clocks") != c.warns {
				l.t.Errorf("%s, %v ahead: want %q and a warning (%v), got:\n%s", c.line, c.ahead, c.want, c.warns, out)
			}
		}
	})
}

func TestRelativeTimeInNamespace(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		l.writeByMinute()
		defer l.proxy("ns/")()
		for at, warns := range map[string]bool{"90s": true, time.Now().Add(-90 * time.Second).Format(time.RFC3339): false} {
			out := l.runSkewed(0, "compaction --endpoints proxy:2379 --at "+at)
			if !strings.Contains(out, "is revision 3.") || strings.Contains(out, "hides the leader's clock") != warns {
				l.t.Errorf("--at %s: want revision 3 and a warning (%v), got:\n%s", at, warns, out)
			}
		}
	})
}

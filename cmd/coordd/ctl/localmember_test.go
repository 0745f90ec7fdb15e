package ctl

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/secret"
)

func TestDiagnosisFallsBackOnThePackagedMember(t *testing.T) {
	cfg := embed.NewTestConfig(t.TempDir())
	cfg.SecretFile = filepath.Join(t.TempDir(), "secret")
	must.Get(secret.NewSecret(cfg.SecretFile))(t)
	address := testport.Address(t)
	cfg.ListenClientURLs = []string{"https://" + address}
	cfg.AdvertiseClientURLs = cfg.ListenClientURLs
	node := must.Get(embed.Start(t.Context(), cfg))(t)
	defer node.Close()
	must.OK(t, node.WaitReady(testnode.Context(t)))

	unreadable, plain := *cfg, *cfg
	unreadable.SecretFile += ".missing"
	plain.ListenClientURLs = []string{"http://0.0.0.0:2379"}
	const used = "so this command uses the settings in /etc/coordd/coordd.env"
	for _, row := range []struct {
		line, variable string
		member         *embed.Config
		note           string
	}{
		{"status", "", cfg, used},
		{"doctor", "", cfg, used},
		{"status --endpoints 127.0.0.1:2379", "", cfg, ""},
		{"status", "ETCDCTL_ENDPOINTS", cfg, ""},
		{"status", "", nil, ""},
		{"status", "", &plain, ""},
		{"status", "", &unreadable, "cannot use the settings in"},
	} {
		// The member also stands at the default endpoint, where it refuses a connection without TLS at once.
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		s := &settings{
			lookup:   func(name string) (string, bool) { return "127.0.0.1:2379", name == row.variable },
			packaged: func(context.Context) (*embed.Config, error) { return row.member, nil },
		}
		refuse := func(endpoint string, _ error) error { return errors.New(endpoint + " refuses") }
		s.extra = []client.Option{client.WithDialer(dial), client.WithPermanentErrors(refuse)}
		var out, notes strings.Builder
		root := &cobra.Command{Use: "coordd", SilenceErrors: true, SilenceUsage: true}
		root.SetOut(&out)
		root.SetErr(&notes)
		root.AddCommand(commands(s)...)
		root.SetArgs(strings.Fields(row.line + " --command-timeout 1m --dial-timeout 1m"))
		err := root.ExecuteContext(t.Context())
		answered := out.Len() > 0
		noted := strings.Contains(notes.String(), "coordd.env")
		if answered != (row.note == used) || noted != (row.note != "") || !strings.Contains(notes.String(), row.note) {
			t.Errorf("%s %s: got %v, %q and %q, want the note %q", row.line, row.variable, err, &out, &notes, row.note)
		}
	}
}

func TestRejoinWithoutALogin(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		l.want("auth enable --add-root --user root:pw --endpoints m1:2379", 0)
		rejoin := func(port string) string {
			self := "http://new:" + port
			return "rejoin --endpoints m1:2379 --yes FLAGS -- --name new --data-dir " + l.path("new") +
				" --initial-advertise-peer-urls " + self + " --initial-cluster new=" + self
		}
		with := func(line, flags string) string { return strings.Replace(line, "FLAGS", flags, 1) }
		out := l.want(with(rejoin("9999"), ""), 1, "the login has failed", "--user root")
		if strings.Contains(out, "rebuild") {
			t.Errorf("a refused login is taken for a missing cluster: %s", out)
		}
		l.want(with(rejoin("2380"), "--dry-run"), 0, "Join the cluster of m1")
		l.want(with(rejoin("2380"), ""), 1, "cannot add this member", "--user root")
		l.want(with(rejoin("2380"), "--user root:pw"), 0, "is ready to join")
	})
}

func TestRejoinWarnsOfTheDefaultAddress(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		l.want("rejoin --endpoints m1:2379 --dry-run --data-dir "+l.path("new"), 0, "has the default address")
	})
}

package ctl

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
)

func TestSecretCommands(t *testing.T) {
	inLab(t, func(l *lab) {
		file := l.path("cluster.secret")
		l.want("secret new -w table "+file, cli.ExitFeature)
		out := l.want("secret new "+file, 0, "Next:")
		id := strings.TrimSpace(l.want("secret list "+file, 0))
		content, err := os.ReadFile(file)
		must.OK(l.t, err)
		l.want("secret new "+file, 1, "exists")
		l.want("secret remove "+file+" "+id, 1, "the only secret")
		out += l.want("secret add "+file, 0, "remove "+id)
		out += l.want("secret remove "+file+" "+string(content), 1, "no secret with this id")
		out += l.want("get k --debug --secret-file "+string(content), cli.ExitArguments, "the secret itself")
		out += l.want("secret remove "+file+" "+id, 0, "Next:", "only if they already have", "secret status")
		if left := l.want("secret list "+file, 0); len(left) != 9 || strings.Contains(left, id) || strings.Contains(out, "coordd-secret-1") {
			l.t.Errorf("left: %s, output:\n%s", left, out)
		}
		l.want("get k --endpoints http://m1:2379 --secret-file "+file, cli.ExitArguments, "has no TLS")
		l.want("get k --credentials c --secret-file "+file, cli.ExitArguments, "takes the place")
		l.want("credentials shop --out c", cli.ExitArguments, "set --secret-file")
		l.env["COORDD_SECRET_FILE"] = file
		l.want("credentials shop --revoke --prefix p/", cli.ExitArguments, "only the name")
		l.want("credentials shop --revoke --out=", cli.ExitArguments, "name a folder")
		for flags, want := range map[string]string{
			"--prefix=": "is empty", "--valid-for 0s": "--valid-for", "--proxy a:1": "without a scheme",
			"--proxy a --role root": "no rights",
		} {
			l.want("credentials shop --out c "+flags, cli.ExitArguments, want)
		}
	})
}

func TestOtherLoginsWinOverTheSecretInTheEnvironment(t *testing.T) {
	for _, c := range []struct{ variables, flags, want string }{ // want is secret,credentials,cert
		{"", "", "env,,"},
		{"", "--user u", ",,"},
		{"", "--user=", ",,"},
		{"", "--credentials=", ",,"},
		{"", "--cert c", ",,c"},
		{"ETCDCTL_USER", "", ",,"},
		{"ETCDCTL_CERT", "--credentials d", ",d,"},
		{"COORDD_CREDENTIALS ETCDCTL_CERT", "--user u", ",env,"},
		{"COORDD_CREDENTIALS", "--secret-file f", "f,,"},
	} {
		s := &settings{lookup: func(name string) (string, bool) {
			return "env", name == "COORDD_SECRET_FILE" || strings.Contains(c.variables, name)
		}}
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		s.register(f)
		must.OK(t, f.Parse(strings.Fields(c.flags)))
		must.OK(t, s.fromEnvironment(f))
		if got := s.secretFile + "," + s.credentials + "," + s.cert; got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestGenerationsBelowTheirLevel(t *testing.T) {
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) { c.MaxFormatLevel = 4 }
		l.found("m1")
		l.want("user add shop --no-password", 0)
		l.want("user get shop --detail", 0)
		_, err := l.nodes["m1"].Client().Users().EnsureGeneration(l.t.Context(), "shop")
		if err == nil || !strings.Contains(err.Error(), "credentials wait for format level 5") {
			l.t.Error(err)
		}
	})
}

func TestReasonOfAWaitingMemberStaysWhole(t *testing.T) {
	err := errors.New(errs.NotReady + `m3 does not answer: connection error: desc = "x509: unknown authority"`)
	if got := cli.ErrorReason(err); got != err.Error() || new(connection).permanent("m1:2379", err) != nil {
		t.Errorf("the error of m3 is taken for that of the endpoint: %s", got)
	}
}

package ctl

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The manual exports the endpoints of all members, while a snapshot comes from one.
func TestSaveChoosesACurrentMember(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		l.lead("m2")
		l.env["COORDD_ENDPOINTS"] = "m1:2379,m2:2379"
		l.sever("m1", "m2", true)
		l.sever("m1", "m3", true)
		l.want("put k v --endpoints m2:2379", 0)
		file := l.path("backup.db")
		l.want("snapshot save "+file, 0, "member at m2:2379")
		l.want("snapshot status -w json "+file, 0, `"revision":2`)

		l.want("snapshot save "+file+" --endpoints m1:2379", cli.ExitFailed, "all acknowledged writes", "--allow-stale")
		l.want("snapshot status -w json "+file, 0, `"revision":2`)

		l.stop("m2", "m3")
		l.want("snapshot save "+file, cli.ExitFailed, "name a single member")
		l.want("snapshot save "+file+" --allow-stale", cli.ExitArguments, "give one with --endpoints")
		l.want("snapshot save "+file+" --endpoints m1:2379 --allow-stale --for-etcd 3.6", cli.ExitArguments, "convert")
		l.want("snapshot save "+file+" --endpoints m1:2379 --allow-stale", 0)
		l.want("snapshot status -w json "+file, 0, `"revision":1`)
	})
}

// A variable sets each flag of its name. So a command must not give such a name another meaning.
func TestVariablesReachOnlyTheirFlags(t *testing.T) {
	s := &settings{lookup: func(name string) (string, bool) {
		return "set", name == "COORDD_SECRET_FILE" || name == "COORDD_CREDENTIALS"
	}}
	shared := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(settings).register(shared)
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		shared.VisitAll(func(want *pflag.Flag) {
			own := c.Flags().Lookup(want.Name)
			if own == nil || own.Usage == want.Usage {
				return
			}
			if c.Name() != "rebuild" || want.Name != "secret-file" {
				t.Errorf("%s has its own --%s", c.CommandPath(), want.Name)
				return
			}
			must.OK(t, s.fromEnvironment(c.Flags()))
			if own.Value.String() != "set" {
				t.Errorf("credentials, which %s cannot use, hide the secret from it", c.Name())
			}
		})
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	for _, c := range commands(s) {
		visit(c)
	}
}

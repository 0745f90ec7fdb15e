package offline

// This file finds the settings that a shell or a unit completes before the member sees them. The commands run neither,
// so they would act on another directory or address than the member.

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/pkg/lazy"
)

// expansion matches the beginning of a variable or a command that a shell would replace.
var expansion = lazy.Regexp("\\$[{(]\\w*[})]?|\\$[A-Za-z_]\\w*|`")

// usedSettings returns the settings on which the commands act, by their flags. It omits those that a flag of
// the command replaces.
func usedSettings(cmd *cobra.Command, c *embed.Config) map[string]string {
	files := func(o embed.TLSOptions) string {
		return fmt.Sprintln(o.CertFile, o.ClientCertFile, o.TrustedCAFile, o.Auto)
	}
	all := map[string]string{
		"name":                        c.Name,
		"data-dir":                    c.Dir,
		"wal-dir":                     c.WALDir,
		"initial-advertise-peer-urls": strings.Join(c.AdvertisePeerURLs, ","),
		"initial-cluster":             c.InitialCluster,
		"initial-cluster-token":       c.ClusterToken,
		"join":                        strings.Join(c.Join, ","),
		"expect":                      fmt.Sprint(c.Expect),
		"replica":                     fmt.Sprint(c.Replica),
		"discovery-srv":               c.DiscoverySRV,
		"discovery-endpoints":         strings.Join(c.Discovery.Endpoints, ","),
		"backup-url":                  c.Archive.URL,
		"backup-dir":                  c.Backup.Dir,
		"secret-file":                 c.SecretFile,
		"peer-cert-file":              files(c.PeerTLS),
	}
	maps.DeleteFunc(all, func(flag, _ string) bool { return cmd.Flags().Changed(flag) })
	return all
}

// checkExpanded returns an error if the path or address of one of the flags has a variable. A path that exists is meant
// literally, and so is all that a running member has received.
func checkExpanded(cmd *cobra.Command, c *embed.Config, flags ...string) error {
	if cmd.Flags().Changed("from-pid") {
		return nil
	}
	used := usedSettings(cmd, c)
	for _, flag := range flags {
		variable := expansion().FindString(used[flag])
		if variable == "" {
			continue
		}
		if _, err := os.Stat(used[flag]); err == nil {
			continue
		}
		step := "write out the value, or load the variables in this shell, and use --from-env"
		if flag == "backup-dir" {
			step += "; if the name is meant literally, create the directory"
		} else if cmd.Flags().Lookup(flag) != nil {
			step += "; if the value is meant literally, give it to this command's own --" + flag
		}
		return cli.Advise(cli.Errorf(cli.ExitArguments, "the member's --%s has %s, which this command cannot expand",
			flag, variable), step)
	}
	return nil
}

// daemonArgs is the variable whose words Debian's unit for etcd passes to the member as flags.
const daemonArgs = "DAEMON_ARGS"

// argQuotedSyntax is the pattern of an escaped character or a quoted part of an argument.
const argQuotedSyntax = `(?s)\\.|'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"`

// The syntax by which systemd splits a variable in a command line.
var (
	argQuoted  = lazy.Regexp(argQuotedSyntax)
	argWord    = lazy.Regexp(`(?:` + argQuotedSyntax + `|\S)+`)
	argEscaped = lazy.Regexp(`(?s)\\(.)`)
)

// wordsOf returns the arguments that a unit makes of the value of a variable.
func wordsOf(value string) []string {
	words := argWord().FindAllString(value, -1)
	for i, word := range words {
		words[i] = argQuoted().ReplaceAllStringFunc(word, func(part string) string {
			if part[0] != '\\' {
				part = part[1 : len(part)-1]
			}
			return argEscaped().ReplaceAllString(part, "$1")
		})
	}
	return words
}

// withFlagsInVariables returns the settings c together with the flags in [daemonArgs]. It warns of other variables with
// flags that would change the settings, because a unit may or may not pass them on. ownUnit is set for the unit of the
// packages, which does not pass daemonArgs.
func (in invocation) withFlagsInVariables(cmd *cobra.Command, c *embed.Config, ownUnit bool) *embed.Config {
	const step = "if the member gets them, append -- and these flags to the command"
	settings := c
	for _, v := range in.environ {
		name, value, _ := strings.Cut(v, "=")
		words := wordsOf(value)
		passed := name == daemonArgs && !ownUnit
		if len(words) == 0 || !passed && !strings.HasPrefix(words[0], "-") {
			continue
		}
		with, err := invocation{args: slices.Concat(words, in.args), environ: in.environ}.load()
		problem := name + " has flags that this command does not read"
		changes := err != nil || !maps.Equal(usedSettings(cmd, with.Config), usedSettings(cmd, c))
		switch {
		case passed && err == nil:
			// The commands also use settings that are not compared, such as the files with keys.
			settings = with.Config
			if changes {
				cli.Warn(cmd, "taking the flags in "+name+", which Debian's unit for etcd passes to the member")
			}
		case changes && (passed || err == nil):
			cli.Warn(cmd, problem+": "+step)
		}
	}
	return settings
}

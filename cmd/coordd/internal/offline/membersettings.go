package offline

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/cmd/coordd/internal/cliargs"
	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/embed"
)

// memberSettings are the flags by which a command reads the settings of a member, as the server does.
type memberSettings struct {
	configFile, envFile string
	fromEnv             bool
}

const memberSettingsHelp = "With --config-file, --env-file, --from-env, or the member's flags after --, the command takes the member's own settings,\n" +
	"also --join. It is then the same on each machine. Its own flags take precedence."

func (o *memberSettings) register(f *pflag.FlagSet) {
	f.StringVar(&o.configFile, "config-file", "", "configuration file of the member, whose settings replace the flags of this command")
	f.StringVar(&o.envFile, "env-file", "", "file with the variables of the member, such as /etc/coordd/coordd.env")
	f.BoolVar(&o.fromEnv, "from-env", false, "take the settings of the member from the variables COORDD_* and ETCD_*")
}

// given reports whether the command line names settings. An empty file name counts, and fails later.
func (o *memberSettings) given(cmd *cobra.Command, flags []string) bool {
	return cmd.Flags().Changed("config-file") || cmd.Flags().Changed("env-file") || o.fromEnv || len(flags) > 0
}

// arguments checks for one argument. If it is optional, settings may replace it.
func (o *memberSettings) arguments(what string, optional bool) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		own, flags := cliargs.SplitMemberFlags(cmd, args)
		if optional && len(own) == 0 && o.given(cmd, flags) {
			return nil
		}
		return cliargs.Arguments(1, 1, what)(cmd, own)
	}
}

// load returns the settings, or nil if the command line names none.
func (o *memberSettings) load(cmd *cobra.Command, args []string) (*embed.Config, error) {
	_, flags := cliargs.SplitMemberFlags(cmd, args)
	if !o.given(cmd, flags) {
		return nil, nil
	}
	environ := os.Environ()
	if cmd.Flags().Changed("env-file") {
		text, err := os.ReadFile(o.envFile)
		if err != nil {
			return nil, exit.OfFile(err)
		}
		environ = parseEnvFile(string(text))
	}
	if name := cmd.Flags().Lookup("name"); name.Changed { // a unit may set it, and the server checks it against --initial-cluster
		environ = slices.DeleteFunc(environ, func(v string) bool { return strings.HasPrefix(v, "ETCD_NAME=") || strings.HasPrefix(v, "COORDD_NAME=") })
		flags = append(slices.Clone(flags), "--name="+name.Value.String())
	}
	if cmd.Flags().Changed("config-file") {
		if o.configFile == "" {
			return nil, exit.Errorf(exit.Arguments, "--config-file is empty: name the configuration file of the member")
		}
		flags = append([]string{"--config-file=" + o.configFile}, flags...)
	}
	loaded, err := embed.Load(flags, environ)
	if err != nil {
		return nil, exit.Errorf(exit.Arguments, "in the settings of the member: %w", err)
	}
	for _, v := range environ {
		if name, value, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") { // for the bucket of the archive
			_ = os.Setenv(name, value) // fails only for a zero byte
		}
	}
	return loaded.Config, nil
}

// The syntax of an EnvironmentFile of systemd. A value has quoted parts, and then a plain one.
var (
	envQuoted   = regexp.MustCompile(`(?s)'[^']*'|"(?:\\.|[^"\\])*"`)
	envVariable = regexp.MustCompile(`(?ms)^[ \t]*(?:export[ \t]+)?(\w+)[ \t]*=[ \t]*((?:(?:` + envQuoted.String() + `)[ \t]*)*)((?:[ \t]*(?:\\.|[^\\\s]))*)`)
	envEscape   = regexp.MustCompile(`\\\n|\\(.)`)
	envInQuotes = regexp.MustCompile("\\\\\n|\\\\([\"\\\\`$])")
)

// parseEnvFile returns the variables in an EnvironmentFile of systemd, in the form of os.Environ. It also accepts
// "export" before a name. The last line for a name counts.
func parseEnvFile(text string) []string {
	all := map[string]string{}
	for _, v := range envVariable.FindAllStringSubmatch(strings.ReplaceAll(text, "\r\n", "\n"), -1) {
		line := v[1] + "="
		for _, quoted := range envQuoted.FindAllString(v[2], -1) {
			if inner := quoted[1 : len(quoted)-1]; quoted[0] == '"' {
				line += envInQuotes.ReplaceAllString(inner, "$1")
			} else {
				line += inner
			}
		}
		all[v[1]] = line + envEscape.ReplaceAllString(v[3], "$1")
	}
	return slices.Sorted(maps.Values(all))
}

package offline

import (
	"os"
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
	start, err := o.invocation(cmd, flags)
	if err != nil {
		return nil, err
	}
	start.exportForBucket()
	return start.load()
}

// invocation is the input with which a member starts.
type invocation struct {
	args    []string // without the name of the program
	environ []string // in the form of os.Environ
}

// load returns the settings that the member takes from its input. It changes nothing in this process.
func (in invocation) load() (*embed.Config, error) {
	loaded, err := embed.Load(in.args, in.environ)
	if err != nil {
		return nil, exit.Errorf(exit.Arguments, "in the settings of the member: %w", err)
	}
	return loaded.Config, nil
}

// exportForBucket gives this process the member's variables for S3. They cannot be passed in another way, because the
// S3 library prefers the variables of the process to its own fields, and so does a credential_process that it starts.
func (in invocation) exportForBucket() {
	for _, v := range in.environ {
		if name, value, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			// This fails only for a zero byte.
			_ = os.Setenv(name, value)
		}
	}
}

// unset removes variables.
func (in *invocation) unset(names ...string) {
	in.environ = slices.DeleteFunc(in.environ, func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return slices.Contains(names, name)
	})
}

// invocation returns the input of the member that the command line describes. flags are the arguments after --.
func (o *memberSettings) invocation(cmd *cobra.Command, flags []string) (in invocation, err error) {
	in = invocation{args: slices.Clone(flags), environ: os.Environ()}
	hasEnvFile := cmd.Flags().Changed("env-file")
	if hasEnvFile {
		if in.environ, err = readEnvFile(cmd, o.envFile); err != nil {
			return in, err
		}
	}
	// A unit may set the name, and the server checks it against --initial-cluster.
	if name := cmd.Flags().Lookup("name"); name.Changed {
		in.unset("ETCD_NAME", "COORDD_NAME")
		in.args = append(in.args, "--name="+name.Value.String())
	}
	if !cmd.Flags().Changed("config-file") {
		return in, nil
	}
	if o.configFile == "" {
		return in, exit.Errorf(exit.Arguments, "--config-file is empty: name the configuration file of the member")
	}
	if !hasEnvFile && !o.fromEnv {
		// The variable is meant for commands, not for the member.
		in.unset("COORDD_SECRET_FILE")
	}
	in.args = append([]string{"--config-file=" + o.configFile}, in.args...)
	return in, nil
}

package cli

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/lazy"
	"github.com/coordd/coordd/pkg/spelling"
)

// AdviseFlag adds the next step to an error of parsing the flags of a command.
func AdviseFlag(f *pflag.FlagSet, command string, err error) error {
	if bare, ok := errors.AsType[*pflag.ValueRequiredError](err); ok && bare.GetSpecifiedShortnames() != "" {
		step := fmt.Sprintf("-%s stands for --%s, which needs a value", bare.GetFlag().Shorthand, bare.GetFlag().Name)
		return Advise(err, step+"\n  "+dashesStep(command, bare.GetSpecifiedShortnames()))
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	if joined := JoinedFlag(err); joined != nil {
		return joined
	}
	short := unknown.GetSpecifiedShortnames()
	if name, _, _ := strings.Cut(short, "="); f.Lookup(name) != nil {
		return Advise(err, fmt.Sprintf("write the name of the flag with two dashes: --%s", short))
	}
	step := fmt.Sprintf("`%s --help` lists the flags", command)
	if short != "" {
		step = dashesStep(command, short)
	} else if f.Lookup("env-file") != nil && embed.Flags().Lookup(unknown.GetSpecifiedName()) != nil {
		return Advise(err, fmt.Sprintf("write the flags of the member last, after two dashes: %s ... -- --%s ...", command, unknown.GetSpecifiedName()))
	}
	if question := SuggestFlag(f, err); question != "" {
		step = question + "\n  " + step
	}
	return Advise(err, step)
}

// JoinedFlag returns the error for an argument that has a flag, a space and a value, as lists in YAML often do. Unlike
// err, it omits the value, which may be a password. It returns nil if err has another cause.
func JoinedFlag(err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || unknown.GetSpecifiedShortnames() != "" {
		return nil
	}
	name, _, joined := strings.Cut(unknown.GetSpecifiedName(), " ")
	if !joined || name == "" {
		return nil
	}
	return Advise(fmt.Errorf("unknown flag: --%s and the text after it are one argument", name),
		keytext.Sprintf("write --%s=VALUE, or two arguments; if it is no flag, write -- before it", name))
}

// dashesStep returns the advice for an argument that was taken for the short flags in short.
func dashesStep(command, short string) string {
	return keytext.Sprintf("if -%s is an argument, write -- before it: %s ... -- -%s", short, command, short)
}

// habits maps flags of other programs to the flags that do the same here. The first one that a command has applies.
var habits = map[string][]string{
	"o":         {"write-out"},
	"output":    {"write-out"},
	"format":    {"write-out"},
	"json":      {"write-out"},
	"r":         {"tree", "prefix"},
	"R":         {"tree", "prefix"},
	"recursive": {"tree", "prefix"},
	"recurse":   {"tree", "prefix"},
	"prefix":    {"tree"},
}

// SuggestFlag returns a question with the flags of f that the user may have meant. It returns "" if there are none, or
// if err is not about an unknown flag.
func SuggestFlag(f *pflag.FlagSet, err error) string {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return ""
	}
	name := unknown.GetSpecifiedName()
	if short := unknown.GetSpecifiedShortnames(); short != "" && !strings.HasPrefix(short, "ojson") {
		name, _, _ = strings.Cut(short, "=")
	}
	for _, meant := range habits[name] {
		switch {
		case f.Lookup(meant) == nil:
		case meant == "write-out":
			return "did you mean -w, as in -w json?"
		case name == "prefix":
			return "did you mean --tree, for all levels? The argument is a prefix without any flag"
		default:
			return "did you mean --" + meant + "?"
		}
	}
	return SimilarFlags(f, name)
}

// SimilarFlags returns a question with the flags of f of which name may be a misspelling. If there are
// none, it takes those that name abbreviates or spells out. It returns "" unless it finds one to three flags.
func SimilarFlags(f *pflag.FlagSet, name string) string {
	const shortest, most = 3, 3
	abbreviates := func(name, flag string) bool {
		return strings.HasPrefix(flag, name) || strings.HasSuffix(flag, "-"+name) || strings.HasPrefix(name, flag)
	}
	for _, similar := range []func(name, flag string) bool{spelling.Resembles, abbreviates} {
		var found []string
		f.VisitAll(func(flag *pflag.Flag) {
			if !flag.Hidden && min(len(name), len(flag.Name)) >= shortest && similar(name, flag.Name) {
				found = append(found, "--"+flag.Name)
			}
		})
		if len(found) > 0 && len(found) <= most && !slices.Contains(found, "--"+name) {
			return "did you mean " + strings.Join(found, " or ") + "?"
		}
	}
	return ""
}

// Similar returns a question with the names of the sub-commands that are most similar to a name, or "".
func Similar(c *cobra.Command, name string) string {
	for c.SuggestionsMinimumDistance = 1; c.SuggestionsMinimumDistance <= 2; c.SuggestionsMinimumDistance++ {
		if similar := c.SuggestionsFor(name); len(similar) > 0 {
			return fmt.Sprintf(" (did you mean %s?)", strings.Join(similar, " or "))
		}
	}
	return ""
}

// Arguments returns a check of the number of arguments. The text what describes them in the error;
// a negative max means no limit.
func Arguments(min, max int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < min || max >= 0 && len(args) > max {
			return Errorf(ExitArguments, "%s takes %s; got %d arguments. Try `%s --help`", cmd.CommandPath(), what, len(args), cmd.CommandPath())
		}
		return nil
	}
}

// RefuseFlags returns an error if one of the named flags is set. They have no effect in a situation such as "with -i".
func RefuseFlags(f *pflag.FlagSet, situation string, names ...string) error {
	if i := slices.IndexFunc(names, f.Changed); i >= 0 {
		return Errorf(ExitArguments, "--%s has no effect %s: omit it", names[i], situation)
	}
	return nil
}

// GroupCommand returns a command that only has sub-commands.
func GroupCommand(use, short string, subs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:   use,
		Short: short,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return Errorf(ExitArguments, "%s has no sub-command %q%s. Try `%s --help`", cmd.CommandPath(), args[0], Similar(cmd, args[0]), cmd.CommandPath())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cmd.Help()
		},
	}
	c.AddCommand(subs...)
	return c
}

// IsRounded reports whether text is what a program prints for an id that its floating-point numbers may have changed.
func IsRounded(text string, id float64) bool {
	return math.Abs(id) >= 1<<53 && text == strconv.FormatFloat(id, 'f', -1, 64)
}

// LeaseID parses a lease id in hexadecimal. A text that cannot be one is decimal, as -w json prints it. That is so
// for all ids with more than 16 decimal digits, and thus for nearly all that members choose.
func LeaseID(text string) (client.LeaseID, error) {
	digits := strings.TrimSpace(text)
	id, err := strconv.ParseInt(strings.TrimPrefix(digits, "0x"), 16, 64)
	if err != nil {
		id, err = strconv.ParseInt(digits, 10, 64)
		if err == nil && IsRounded(digits, float64(id)) { // it may be the id of another lease
			return 0, Errorf(ExitArguments, "bad lease ID %q: a program such as jq may have rounded it: use the id "+
				"as `lease list` prints it, or write %x if you are sure that this one is exact", text, id)
		}
	}
	if err != nil {
		return 0, Errorf(ExitArguments, "bad lease ID %q: want a hexadecimal number, as `lease grant` prints it", text)
	}
	return client.LeaseID(id), nil
}

// SplitMemberFlags returns the arguments of a command, and the flags of a member after "--". It drops the name of the
// program before those flags, which a pasted command line has.
func SplitMemberFlags(cmd *cobra.Command, args []string) (own, flags []string) {
	dash := cmd.ArgsLenAtDash()
	if dash < 0 {
		return args, nil
	}
	// Without a program, one dash may begin the name of a file. In the image, a program may follow the entry point.
	flags, prefix := args[dash:], "--"
	for len(flags) > 0 && namesServer(flags[0]) {
		flags, prefix = flags[1:], "-"
	}
	if len(flags) == 0 || !strings.HasPrefix(flags[0], prefix) {
		return args, nil
	}
	return args[:dash], flags
}

// serverName matches the file name of coordd or etcd, also with a version.
var serverName = lazy.Regexp(`^(coordd|etcd)([-_]v?[0-9.]+)?(\.exe)?$`)

// namesServer reports whether an argument is the program of a member. An archive may have the same name.
func namesServer(arg string) bool {
	name := filepath.Base(arg)
	if !serverName().MatchString(name) || strings.Contains(arg, "://") {
		return false
	}
	info, err := os.Stat(arg)
	return name == arg || err != nil || !info.IsDir()
}

package offline

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/cmd/coordd/internal/terminal"
	"github.com/coordd/coordd/internal/base/userfile"
	"github.com/coordd/coordd/pkg/usertext"
)

// readEnvFile returns the variables of a file, and warns about the lines that may not mean what they look like.
func readEnvFile(cmd *cobra.Command, path string) ([]string, error) {
	content, err := userfile.Read(path)
	if err != nil {
		return nil, exit.OfFile(err)
	}
	if content = usertext.Decode(content); bytes.IndexByte(content, 0) >= 0 {
		return nil, exit.Errorf(exit.Arguments, "--env-file %s is not text in UTF-8: save it in that encoding", path)
	}
	return parseEnvFile(string(content), func(line int, doubt string) {
		terminal.Warn(cmd, fmt.Sprintf("line %d of %s %s", line, path, doubt))
	}), nil
}

// envGap matches blanks, also the invisible ones that come with pasted text and with joined files.
const envGap = `[\t\p{Zs}\p{Cf}]*`

// The syntax of an EnvironmentFile of systemd. A value has quoted parts, and then a plain one.
var (
	envQuoted   = regexp.MustCompile(`(?s)'[^']*'|"(?:\\.|[^"\\])*"`)
	envVariable = regexp.MustCompile(`(?s)^` + envGap + `(?:export[ \t]+)?(\w+)` + envGap + `=[ \t]*` +
		`((?:(?:` + envQuoted.String() + `)[ \t]*)*)((?:[ \t]*(?:\\.|[^\\\s]))*)`)
	envComment  = regexp.MustCompile(`^` + envGap + `(?:[#;\n\x1a]|$)`)
	envRemark   = regexp.MustCompile(`[ \t]#`)
	envEscape   = regexp.MustCompile(`\\\n|\\(.)`)
	envInQuotes = regexp.MustCompile("\\\\\n|\\\\([\"\\\\`$])")
)

// parseEnvFile returns the variables in an EnvironmentFile of systemd, in the form of os.Environ. It also accepts
// "export" before a name. The last line for a name counts. Like systemd, it skips the lines that are neither variables
// nor comments, and takes a comment after a value as a part of that. It expands no variables. It calls warn for all
// three, without the text of the line, which may have a secret.
func parseEnvFile(text string, warn func(line int, doubt string)) []string {
	all := map[string]string{}
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
	for line := 1; text != ""; line++ {
		if v := envVariable.FindStringSubmatch(text); v != nil {
			all[v[1]] = v[1] + "=" + envValue(v[2], v[3])
			// The blank before a comment may be the last character before the plain part.
			if envRemark.MatchString(v[0][len(v[0])-len(v[3])-1:]) {
				warn(line, "has a # that becomes part of the value: move a comment to its own line, or quote the value")
			}
			if shellExpands(v[2], v[3]) {
				warn(line, "has a variable or a command that a shell would expand, unlike this command: "+
					"if a shell reads the file, load it in this one, and use --from-env; otherwise use single quotes")
			}
			line, text = line+strings.Count(v[0], "\n"), text[len(v[0]):]
		} else if !envComment.MatchString(text) {
			warn(line, "is ignored, because it is not NAME=VALUE")
		}
		_, text, _ = strings.Cut(text, "\n")
	}
	return slices.Sorted(maps.Values(all))
}

// envValue returns the value that consists of some quoted parts and a plain one.
func envValue(quotedParts, plain string) (value string) {
	for _, quoted := range envQuoted.FindAllString(quotedParts, -1) {
		if inner := quoted[1 : len(quoted)-1]; quoted[0] == '"' {
			value += envInQuotes.ReplaceAllString(inner, "$1")
		} else {
			value += inner
		}
	}
	return value + envEscape.ReplaceAllString(plain, "$1")
}

// shellExpands reports whether a shell would expand a part of the value that [envValue] returns.
func shellExpands(quotedParts, plain string) bool {
	parts := slices.DeleteFunc(envQuoted.FindAllString(quotedParts, -1), func(q string) bool { return q[0] == '\'' })
	return slices.ContainsFunc(append(parts, plain), func(part string) bool {
		return expansion.MatchString(envEscape.ReplaceAllString(part, " "))
	})
}

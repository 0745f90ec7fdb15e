package offline

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/pkg/lazy"
	"github.com/coordd/coordd/pkg/userfile"
)

// readEnvFile returns the variables of a file, and warns about the lines that may not mean what they look like.
func readEnvFile(cmd *cobra.Command, path string) ([]string, error) {
	content, err := userfile.Read(path)
	if err != nil {
		return nil, cli.FileError(err)
	}
	return parseEnvFile(path, string(content), func(doubt string) { cli.Warn(cmd, doubt) })
}

// envEnd matches the end of a line. For systemd, CRLF is two of them.
const envEnd = `(?:[\r\n]|$)`

// envQuotedSyntax is the pattern of a quoted part of a value.
const envQuotedSyntax = `(?s)'[^']*'|"(?:\\.|[^"\\])*"`

// The part of the syntax of an EnvironmentFile that the versions of systemd read alike.
var (
	// envAssignment matches a name, and a value that has quoted parts and then a plain one.
	envAssignment = lazy.Regexp(`(?s)^[ \t]*([A-Za-z_]\w*)[ \t]*=[ \t]*` +
		`((?:(?:` + envQuotedSyntax + `)[ \t]*)*)` +
		`((?:\\.|[^\\'" \t\r\n])(?:[ \t]*(?:\\.|[^\\ \t\r\n]))*)?[ \t]*` + envEnd)
	envQuoted = lazy.Regexp(envQuotedSyntax)
	// envComment matches a comment or an empty line. Before systemd 254, a final backslash continues a comment, so the
	// next line must be another one, or empty.
	envComment = lazy.Regexp(`^[ \t]*` +
		`(?:[#;](?:[^\\\r\n]|\\[^\r\n]|\\[\r\n][ \t]*[#;])*(?:\\[\r\n][ \t]*|\\$)?)?` + envEnd)
	// envMarkedComment matches a comment behind a byte order mark, which systemd skips if it has no equals sign.
	envMarkedComment = lazy.Regexp(`^\x{feff}(?:#[^=\r\n]*)?` + envEnd)

	envRemark   = lazy.Regexp(`[ \t]#`)
	envEscape   = lazy.Regexp(`\\[\r\n]|\\(.)`)
	envInQuotes = lazy.Regexp("\\\\\n|\\\\([\"\\\\`$])")
)

// parseEnvFile returns the variables in an EnvironmentFile of systemd, in the form of os.Environ. The last line for a
// name counts. It refuses each line that is neither a comment nor an assignment.
//
// Like systemd, it takes a comment after a value as a part of the value, and expands no variables. It calls warn for
// both. No message has the text of a line, which may have a secret.
func parseEnvFile(path, text string, warn func(doubt string)) ([]string, error) {
	all := map[string]string{}
	for line := 1; text != ""; {
		place := fmt.Sprintf("line %d of %s ", line, path)
		read := envComment().FindString(text) + envMarkedComment().FindString(text)
		if v := envAssignment().FindStringSubmatch(text); v != nil && utf8.ValidString(v[0]) {
			name, quoted, plain := v[1], v[2], v[3]
			read = v[0]
			all[name] = name + "=" + envValue(quoted, plain)
			if envRemark().MatchString(envQuoted().ReplaceAllString(read, "")) {
				warn(place + "has a # that becomes part of the value: move a comment to its own line, or quote the value")
			}
			if shellExpands(quoted, plain) {
				warn(place + "has a variable or a command that a shell would expand, unlike this command: " +
					"if a shell reads the file, load it in this one, and use --from-env; otherwise use single quotes")
			}
		}
		if read == "" || strings.Contains(read, "\x00") {
			return nil, cli.Errorf(cli.ExitArguments, "%s%s: correct it, or use --from-pid with the running member; "+
				"if a shell reads the file, load it in this one, and use --from-env", place, envFault(text))
		}
		line += strings.Count(read, "\n")
		text = text[len(read):]
	}
	return slices.Sorted(maps.Values(all)), nil
}

// envFault returns the reason why [parseEnvFile] refuses the first line of a text.
func envFault(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	switch line = strings.TrimLeft(line, " \t"); {
	case strings.HasPrefix(line, "\ufeff"):
		return "begins with a byte order mark, so systemd ignores it"
	case !utf8.ValidString(line) || strings.Contains(line, "\x00"):
		return "is not text in UTF-8"
	case strings.HasPrefix(line, "#") || strings.HasPrefix(line, ";"):
		return "is a comment that ends with a backslash, which hides the next line from systemd before version 254"
	case strings.HasPrefix(line, "export "):
		return `begins with "export", so systemd ignores it`
	}
	return "is neither a comment nor NAME=VALUE with balanced quotes"
}

// envValue returns the value that consists of some quoted parts and a plain one.
func envValue(quotedParts, plain string) (value string) {
	for _, quoted := range envQuoted().FindAllString(quotedParts, -1) {
		if inner := quoted[1 : len(quoted)-1]; quoted[0] == '"' {
			value += envInQuotes().ReplaceAllString(inner, "$1")
		} else {
			value += inner
		}
	}
	return value + envEscape().ReplaceAllString(plain, "$1")
}

// shellExpands reports whether a shell would expand a part of the value that [envValue] returns.
func shellExpands(quotedParts, plain string) bool {
	parts := slices.DeleteFunc(envQuoted().FindAllString(quotedParts, -1), func(q string) bool { return q[0] == '\'' })
	return slices.ContainsFunc(append(parts, plain), func(part string) bool {
		return expansion().MatchString(envEscape().ReplaceAllString(part, " "))
	})
}

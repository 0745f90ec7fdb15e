package keytext

import (
	"strings"

	"github.com/coordd/coordd/pkg/lazy"
)

// Hidden takes the place of a password. As in [net/url.URL.Redacted], it keeps a URL valid.
const Hidden = "xxxxx"

var (
	// login matches the part user:password@ of an address. The password may contain slashes and further signs @.
	login = lazy.Regexp(`([^\s:]*):\S+@`)
	// socketScheme matches a text that ends with the scheme of a Unix socket, whose path may look like a login.
	socketScheme = lazy.Regexp(`(^|[=,"\s])unixs?$`)
)

// HidePasswords replaces the password in each address of a text, such as http://user:password@host, by [Hidden]. The
// address need not be valid, because errors repeat invalid ones. Do not use it for texts with keys.
func HidePasswords(text string) string {
	parts := strings.Split(text, "://")
	for i, part := range parts {
		if i > 0 && socketScheme().MatchString(parts[i-1]) {
			continue
		}
		parts[i] = login().ReplaceAllStringFunc(part, func(found string) string {
			user, _, _ := strings.Cut(found, ":")
			if isScheme := i == 0 || !strings.HasPrefix(part, found); isScheme && socketScheme().MatchString(user) {
				return found
			}
			return user + ":" + Hidden + "@"
		})
	}
	return strings.Join(parts, "://")
}

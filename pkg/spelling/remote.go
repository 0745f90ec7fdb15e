package spelling

import (
	"path/filepath"
	"strings"

	"github.com/coordd/coordd/pkg/lazy"
)

var (
	placeholder = lazy.Regexp(`\$[A-Z_{(]|(^|/)\$[a-z]|\{\{|%[A-Z_]{3,}%|<[\w -]+>`)
	remotePlace = lazy.Regexp(`^(` + strings.Join([]string{
		`([^/]+@)?([\w.+-]+|\[[\w:.%]+\]):(\D|$|\d{3,5}(/|$)|80/)`,                // a scheme, host:path or host:port
		`(\d+(\.\d+){3}|[\w.-]+\.(com|net|org|io|cloud|internal|local|lan|svc))/`, // host/path
		`(?i:s3|https?);?//`,
		`\\\\`,     // a share of Windows
		`.*\?\w+=`, // parameters
	}, "|") + `)`)
	share   = lazy.Regexp(`^//[^/]+`)
	onOrOff = lazy.Regexp(`(?i)^(true|false|on|off|yes|no|none|null|disabled)$`)
)

// HasPlaceholder reports whether a text has a variable that no shell or template has replaced.
func HasPlaceholder(text string) bool { return placeholder().MatchString(text) }

// NotLocal returns what a path looks like, if it evidently is not meant as a local one, and otherwise "". A path that
// begins with ./ is always meant so.
func NotLocal(path string) string {
	switch host := share().FindString(path); {
	case strings.HasPrefix(path, "./"), filepath.VolumeName(path) != "":
		return ""
	case remotePlace().MatchString(path), host != "" && missing(host):
		return "a URL or a place on another machine"
	case strings.Contains(path, ",/"), strings.Contains(path, "://"):
		return "a list of places"
	case onOrOff().MatchString(path):
		return "a switch"
	}
	return ""
}

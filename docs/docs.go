// Package docs embeds the manual in the program coordd. It cannot be internal, because a package embeds only files
// below it.
//
// This package is not a supported API: programs should use client or embed.
package docs

import (
	"embed"
	"io/fs"
)

//go:embed *.md monitoring/rules.yml monitoring/dashboard.json
var files embed.FS

// Files returns the pages of the manual, the alerts and the dashboard. Their names and texts change with releases.
func Files() fs.FS { return files }

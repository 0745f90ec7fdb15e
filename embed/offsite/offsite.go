// Package offsite lets an embedded member keep its archive in a bucket of S3, and encrypt it with age. A program links
// these libraries only if it imports this package.
//
//	cfg.Archive.URL, cfg.Archive.Driver = "s3://backups/app", offsite.Driver()
package offsite

import (
	"github.com/coordd/coordd/archive/remote"
	"github.com/coordd/coordd/embed"
)

// Driver returns the value for the field Driver of [embed.ArchiveOptions].
func Driver() embed.ArchiveDriver { return remote.Driver{} }

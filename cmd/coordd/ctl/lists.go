package ctl

import (
	"errors"
	"regexp"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/pkg/usertext"
)

// TrimLists removes empty items, and spaces around items, from the flags that list addresses or cipher suites.
func TrimLists(flags *pflag.FlagSet) (err error) {
	for _, name := range []string{"endpoints", "peer-urls", "initial-advertise-peer-urls", "listen-cipher-suites"} {
		if f := flags.Lookup(name); f != nil {
			if list, ok := f.Value.(pflag.SliceValue); ok {
				err = errors.Join(err, list.Replace(usertext.List(list.GetSlice())))
			}
		}
	}
	return err
}

var (
	withoutHost = regexp.MustCompile(`^(https?://)?(:\d+)$`)
	withPath    = regexp.MustCompile(`^(https?://[^/,;\s]+)/[^,;\s]+$`)
)

// dialable rewrites the endpoints that only etcdctl accepts: it ignores a path, and a missing host is this machine.
func dialable(endpoints []string) []string {
	all := make([]string, len(endpoints))
	for i, e := range endpoints {
		all[i] = withoutHost.ReplaceAllString(withPath.ReplaceAllString(e, "$1"), "${1}localhost$2")
	}
	return all
}

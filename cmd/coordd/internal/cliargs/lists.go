package cliargs

import (
	"errors"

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

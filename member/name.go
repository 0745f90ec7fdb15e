package member

import (
	"errors"
	"fmt"
	"strings"
)

// ErrNameTaken is wrapped by the error for a new member that has the name of another one.
var ErrNameTaken = errors.New("its name is taken")

// UniqueName reports whether only one member may have a name.
func UniqueName(name string) bool { return name != "" && name != "default" }

// NameTaken returns the error for a new member whose name belongs to holder.
func NameTaken(name string, holder *Member) error {
	return fmt.Errorf("%w: member %v at %s is named %q. Give the new member another --name, or, if the old one is gone "+
		"for good, run `coordd member remove %[2]v`", ErrNameTaken, holder.ID, strings.Join(holder.PeerURLs, ","), name)
}

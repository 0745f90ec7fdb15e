package membership

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"

	"github.com/coordd/coordd/member"
)

// errNameTaken is wrapped by the error for a new member that has the name of another one.
var errNameTaken = errors.New("its name is taken")

// uniqueName reports whether only one member may have a name.
func uniqueName(name string) bool { return name != "" && name != "default" }

// nameTaken returns the error for a new member whose name belongs to holder.
func nameTaken(name string, holder *member.Member) error {
	return fmt.Errorf("%w: member %v at %s is named %q. Give the new member another --name, or, if the old one is gone "+
		"for good, run `coordd member remove %[2]v`", errNameTaken, holder.ID, strings.Join(holder.PeerURLs, ","), name)
}

// reservations has the names of admitted members that have not published them yet. The zero value is ready for use.
type reservations struct {
	mu    sync.Mutex
	names map[member.ID]string
}

// reserve records the name of a member before it is added. The name counts while that member is in the cluster. Records
// of members that have started or were removed are dropped.
func (r *reservations) reserve(id member.ID, name string, set *member.Set) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.names == nil {
		r.names = map[member.ID]string{}
	}
	maps.DeleteFunc(r.names, func(id member.ID, _ string) bool {
		m := set.Get(id)
		return set.Removed(id) || m != nil && m.Started()
	})
	r.names[id] = name
}

// check returns an error if one of the members has a name, or will publish it.
func (r *reservations) check(name string, members []*member.Member) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range members {
		if uniqueName(name) && cmp.Or(m.Name, r.names[m.ID]) == name {
			return nameTaken(name, m)
		}
	}
	return nil
}

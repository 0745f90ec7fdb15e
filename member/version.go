package member

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/coordd/coordd/api/errs"
)

// Version is a minor release of the API, such as 3.7. The zero value is no version.
//
// A cluster has the version of its oldest member. Several releases of coordd have the same version, so
// new kinds of entries and new formats depend on the [Level] instead.
type Version struct{ Major, Minor int }

// ParseVersion parses a version of the form X.Y or X.Y.Z. It ignores the patch release Z, and a suffix
// such as -rc.1. The error is [errs.ErrWrongDowngradeVersionFormat].
func ParseVersion(s string) (Version, error) {
	release, _, _ := strings.Cut(s, "+")
	release, _, _ = strings.Cut(release, "-")
	parts := strings.Split(release, ".")
	if len(parts) != 2 && len(parts) != 3 {
		return Version{}, errs.ErrWrongDowngradeVersionFormat
	}
	var numbers [3]int
	for i, part := range parts {
		n, err := strconv.ParseUint(part, 10, 31)
		if err != nil {
			return Version{}, errs.ErrWrongDowngradeVersionFormat
		}
		numbers[i] = int(n)
	}
	return Version{numbers[0], numbers[1]}, nil
}

// String returns the version in the form X.Y.
func (v Version) String() string { return fmt.Sprintf("%d.%d", v.Major, v.Minor) }

// Release returns the version in the form X.Y.0, in which the cluster stores it.
func (v Version) Release() string { return v.String() + ".0" }

// Less reports whether v is older than w.
func (v Version) Less(w Version) bool {
	return v.Major < w.Major || v.Major == w.Major && v.Minor < w.Minor
}

// Previous returns the minor release before v. It returns the zero value for X.0, since the releases of
// another major version are unknown.
func (v Version) Previous() Version {
	if v.Minor == 0 {
		return Version{}
	}
	return Version{v.Major, v.Minor - 1}
}

// CheckVersion returns an error if a member of the given version cannot take part in a cluster: a member
// supports clusters of its own version and of the previous one. cluster is "" if the cluster has no
// version yet.
func CheckVersion(member, cluster string) error {
	if cluster == "" {
		return nil
	}
	own, err := ParseVersion(member)
	if err != nil {
		return fmt.Errorf("version %q of this member: %w", member, err)
	}
	c, err := ParseVersion(cluster)
	if err != nil {
		return fmt.Errorf("version %q of the cluster: %w", cluster, err)
	}
	switch {
	case c == own || own.Minor > 0 && c == own.Previous():
		return nil
	case own.Less(c):
		return fmt.Errorf("the cluster has version %v, but this member has the older version %v; start it with a release of %v, or enable a downgrade first (coordd downgrade enable %v)", c, own, c, own)
	default:
		return fmt.Errorf("the cluster has version %v, but this member has version %v; upgrade all members one minor release at a time", c, own)
	}
}

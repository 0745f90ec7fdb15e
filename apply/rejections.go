package apply

import (
	"errors"

	"github.com/coordd/coordd/api/errs"
)

// rejections are the errors with which the executor can reject a write, and the names under which outcomes store them.
//
// The names are a replicated format. They are the texts that the errors had when format level 3 was released, and must
// not change with those. Their lengths decide which slots are dropped. A new row needs a new format level.
var rejections = []struct {
	err  error
	name string
}{
	{errs.ErrEmptyKey, "etcdserver: key is not provided"},
	{errs.ErrKeyNotFound, "etcdserver: key not found"},
	{errs.ErrValueProvided, "etcdserver: value is provided"},
	{errs.ErrLeaseProvided, "etcdserver: lease is provided"},
	{errs.ErrTooManyOps, "etcdserver: too many operations in txn request"},
	{errs.ErrInvalidSortOption, "etcdserver: invalid sort option"},
	{errs.ErrCompacted, "etcdserver: mvcc: required revision has been compacted"},
	{errs.ErrFutureRev, "etcdserver: mvcc: required revision is a future revision"},
	{errs.ErrLeaseNotFound, "etcdserver: requested lease not found"},
	{errs.ErrPrefixQuota, "prefix quota"}, // level 4
}

// rejectionName returns the name of an error in an outcome. It is empty for other errors, which only requests other
// than writes can have. No member gives those an id.
func rejectionName(err error) string {
	for _, r := range rejections {
		if errors.Is(err, r.err) {
			return r.name
		}
	}
	return ""
}

// rejectionOf returns the error with a name, or errs.ErrOutcomeDropped if there is none.
func rejectionOf(name []byte) error {
	for _, r := range rejections {
		if r.name == string(name) {
			return r.err
		}
	}
	return errs.ErrOutcomeDropped
}

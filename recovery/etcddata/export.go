package etcddata

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/coordd/coordd/datadir"
)

// Export writes a data file with everything that one or more stopped members of coordd have, including the
// entries in their WALs. Their directories are only read. The file must be in a temporary directory.
func Export(ctx context.Context, from []datadir.Dir, path string) (r Report, err error) {
	if len(from) == 0 {
		return r, errors.New("name the data directory of at least one member")
	}
	open := func(d datadir.Dir) (*source, error) { return openOwn(ctx, d) }
	err = with(from, open, func(members []*source) error {
		data, err := build(ctx, members, filepath.Dir(path))
		if err != nil {
			return err
		}
		if err := cmp.Or(data.wrong, data.newest.verify(ctx)); err != nil {
			return fmt.Errorf("%w: use the data directory of another member, or a backup", err)
		}
		r = data.Report
		return data.move(path)
	})
	return r, err
}

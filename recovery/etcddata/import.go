package etcddata

import (
	"context"
	"fmt"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/recovery/etcdwal"
	"github.com/coordd/coordd/recovery/sessions"
)

// Import creates a member of a new cluster in the directory to, which must be empty. The member has the
// data of one or more stopped members of an etcd cluster, whose directories are only read.
//
// found describes the new member. The ids must depend on its argument, which names the data. Otherwise,
// a member that was created with other data, for example by an attempt before the final one, would take
// part in the cluster.
//
// If nothing can be missing, the revisions continue without a gap. Otherwise the new cluster is a
// successor, see [datadir.New], and its sessions end.
func Import(
	ctx context.Context,
	from []datadir.Dir,
	to datadir.Dir,
	found func(data string) (datadir.New, error),
) (r Report, err error) {
	err = with(from, openEtcd, func(members []*source) (err error) {
		for i := 0; i < len(from) && len(from) > 1; i++ { // for the comparison of the members
			if members[i].log, err = etcdwal.Digests(from[i].WALDir()); err != nil {
				return err
			}
		}
		return to.RestoreWith(func(dir string) (n datadir.New, err error) {
			data, err := build(ctx, members, dir)
			if err != nil {
				return n, err
			}
			r = data.Report
			name := fmt.Sprintf("%s/%d/%d/%d/%t", data.newest.cluster, r.Term, r.Index, data.revision, r.Complete())
			if r.Complete() {
				n, err = found(name)
				n.Fill = data.move
				return n, err
			}
			n, err = found(name + sessions.Ended)
			n.Successor = true
			n.Fill = func(path string) (err error) {
				if err := data.move(path); err != nil {
					return err
				}
				r.Sessions, err = sessions.End(ctx, path, sessions.Options{})
				return err
			}
			return n, err
		}, datadir.Options{})
	})
	return r, err
}

package ctl

import (
	"cmp"
	"net"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/forming/ownurls"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/snapshot"
)

// restoreFlags describe the member that a restore creates.
type restoreFlags struct {
	name, dir, walDir, advertised, cluster, token string
	keep, mark                                    bool
	bump                                          uint64
	clock                                         clockFlag
}

func (o *restoreFlags) register(f *pflag.FlagSet) {
	f.StringVar(&o.name, "name", "default", "name of this member")
	f.StringVar(&o.dir, "data-dir", "", "data directory to create; an existing one must be empty; without a value, it is NAME.etcd")
	f.StringVar(&o.walDir, "wal-dir", "", "directory for the WAL; without a value, it is within the data directory")
	f.StringVar(&o.advertised, "initial-advertise-peer-urls", "http://localhost:2380", "URLs of this member for the other members, separated by commas")
	f.StringVar(&o.cluster, "initial-cluster", "default=http://localhost:2380", "all members of the new cluster, as name=url,name=url; if omitted, only this member")
	f.StringVar(&o.token, "initial-cluster-token", "etcd-cluster", "distinguishes clusters with equal URLs; equal for all members")
	f.BoolVar(&o.keep, "keep-revisions", false, "start at the revision of the snapshot, with its history; for copies that no client of the old cluster uses")
	o.clock.registerWithLevel(f)
	f.Uint64Var(&o.bump, "bump-revision", 0, "accepted for scripts; the revision is always raised")
	f.BoolVar(&o.mark, "mark-compacted", false, "accepted for scripts; earlier revisions are always compacted")
	f.Uint64("initial-memory-map-size", 10<<30, "accepted for scripts, without effect")
	for _, hidden := range []string{"bump-revision", "mark-compacted", "initial-memory-map-size"} {
		f.Lookup(hidden).Hidden = true
	}
}

// restoring checks the flags, and returns the fields that they set.
func (o *restoreFlags) restoring(cmd *cobra.Command) (snapshot.Restoring, error) {
	urls, cluster := strings.Split(o.advertised, ","), o.cluster
	if !cmd.Flags().Changed("initial-cluster") {
		cluster = o.name + "=" + strings.Join(urls, ","+o.name+"=")
	}
	if err := cmp.Or(checkRevisionFlags(o.bump, o.mark, o.keep, o.clock), o.clock.check()); err != nil {
		return snapshot.Restoring{}, err
	}
	urls, err := ownurls.Respell(cmd.Context(), net.DefaultResolver, o.name, cluster, urls)
	return snapshot.Restoring{
		Dir:  datadir.Dir{Root: cmp.Or(o.dir, o.name+".etcd"), WAL: o.walDir},
		Name: o.name, PeerURLs: urls, Cluster: cluster, Token: o.token, KeepRevisions: o.keep,
		Clock: o.clock.Clock, Lowering: o.clock.lowering(),
	}, err
}

// warnOfRevocations warns if the new member in d has users with credentials.
func warnOfRevocations(cmd *cobra.Command, d datadir.Dir) {
	b, err := backend.Open(d.Data(), backend.Options{ReadOnly: true, TablesOnly: true})
	if err != nil {
		return // the member has started already
	}
	defer b.Close() //nolint:errcheck // only read
	store, err := auth.Open(b)
	if err != nil {
		return // the start of the member reports it
	}
	if users := store.Current().WithGeneration(); len(users) > 0 {
		warn(cmd, "credentials that were revoked after this state of the data are valid again. Repeat `coordd credentials NAME --revoke`\n"+
			"for them, and issue again those of later users. Users with credentials: "+keytext.Printable(strings.Join(users, ", ")))
	}
}

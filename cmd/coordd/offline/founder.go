package offline

import (
	"cmp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/spelling"
)

// founderFlags are the flags of commands that create a founding member of a new cluster.
type founderFlags struct {
	name, dir, walDir, cluster, token string
	urls                              []string
}

func (o *founderFlags) register(f *pflag.FlagSet) {
	f.StringVar(&o.name, "name", "default", "name of this member")
	f.StringVar(&o.dir, "data-dir", "", "data directory to create; an existing one must be empty (default NAME.etcd)")
	f.StringVar(&o.walDir, "wal-dir", "", "directory for the WAL (default within the data directory)")
	f.StringSliceVar(&o.urls, "initial-advertise-peer-urls", []string{"http://localhost:2380"}, "URLs of this member for the other members")
	f.StringVar(&o.cluster, "initial-cluster", "", "all members of the new cluster, as name=url,name=url (default this member)")
	f.StringVar(&o.token, "initial-cluster-token", "etcd-cluster", "distinguishes clusters with equal URLs; equal for all members")
}

// newMemberDir returns the directories for the values of --name, --data-dir and --wal-dir. It refuses a name that the
// member would refuse. Package cli has done that for the directories.
func newMemberDir(name, dir, walDir string) (datadir.Dir, error) {
	d := datadir.Dir{Root: cmp.Or(dir, name+".etcd"), WAL: walDir}
	if err := spelling.CheckNewPath("name", name, d.Root); err != nil && dir == "" {
		return d, cli.WithExit(cli.ExitArguments, err)
	}
	return d, nil
}

// founder returns the description of the member. Its ids depend on data, the name of the first contents.
func (o *founderFlags) founder(data string) (datadir.New, error) {
	cluster := cmp.Or(o.cluster, o.name+"="+strings.Join(o.urls, ","+o.name+"="))
	n, err := datadir.ParseFounder(o.name, cluster, o.token+"/"+data, o.urls)
	if err != nil {
		return n, cli.WithExit(cli.ExitArguments, err)
	}
	return n, nil
}

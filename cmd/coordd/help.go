package main

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/embed"
)

// tasks are the groups of coordd help, in their order, with the names of their commands.
var tasks = []struct{ title, commands string }{
	{"Run a local cluster or a proxy:", "cluster gateway grpc-proxy sample-config"},
	{"Read and write keys:", "get ls put del txn watch history lease"},
	{"Lock and elect:", "lock locks elect"},
	{"Inspect a cluster:", "status doctor top console endpoint bench check hashkv"},
	{"Control access:", "secret credentials tenant user role auth quota"},
	{"Maintain a cluster:", "member move-leader alarm compaction defrag downgrade"},
	{"Back up and repair:", "snapshot backup dump load revert recover overrule remove-damaged"},
	{"Move from etcd or another cluster:", "import abort-takeover migrate make-mirror"},
	{"About this program:", "help manual version completion"},
}

// groupByTask puts the commands of root into the groups of tasks.
func groupByTask(root *cobra.Command) {
	for _, task := range tasks {
		root.AddGroup(&cobra.Group{ID: task.title, Title: task.title})
		for _, c := range root.Commands() {
			if slices.Contains(strings.Fields(task.commands), c.Name()) {
				c.GroupID = task.title
			}
		}
	}
}

// waysToStart is the beginning of coordd --help.
const waysToStart = `Usage:
  coordd [flags]        run one member of a cluster
  coordd help           list the other commands: get, put, watch, …
  coordd manual         read the manual, which messages cite as docs/…

To try things out, run three members on this machine:
  coordd cluster

For a secure cluster, create a secret, copy it to three machines, and start a member on each:
  coordd secret new cluster.secret
  coordd --secret-file cluster.secret --expect 3 --join m1:2380,m2:2380,m3:2380 --data-dir /var/lib/coordd

      --secret-file     file from which members derive their certificates; enables TLS and authentication
      --expect          number of members that found the cluster
      --join            peer addresses of the members
      --data-dir        directory for the data of this member

In place of etcd, keep its flags, variables or --config-file. This example has neither TLS nor authentication:
  coordd --name m1 --data-dir /var/lib/coordd \
    --listen-client-urls http://10.0.0.1:2379 --advertise-client-urls http://10.0.0.1:2379 \
    --listen-peer-urls http://10.0.0.1:2380 --initial-advertise-peer-urls http://10.0.0.1:2380 \
    --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380

All flags follow, with their defaults.
`

// help prints the usual ways to start and the flags of the server, and returns the exit code.
func help(stdout, stderr io.Writer) int {
	_, err := io.WriteString(stdout, waysToStart)
	if err := errors.Join(err, embed.WriteHelp(stdout)); err != nil {
		return fail(stderr, err)
	}
	return 0
}

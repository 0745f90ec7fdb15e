package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/embed"
)

// aboutProgram has the commands that use neither a cluster nor its files.
const aboutProgram = "help manual version completion"

// tasks are the groups of commands, in their order. coordd help shows the title, and the short help the label.
var tasks = []struct{ label, title, commands string }{
	{"run", "Run a local cluster or a proxy:", "cluster gateway grpc-proxy sample-config"},
	{"keys", "Read and write keys:", "get ls put del txn watch history lease"},
	{"locks", "Lock, elect, run and configure services:", "lock locks elect run render"},
	{"inspect", "Inspect a cluster:", "status doctor top console endpoint bench check hashkv"},
	{"access", "Control access:", "secret credentials tenant user role auth quota"},
	{"maintain", "Maintain a cluster:", "member move-leader alarm compaction defrag downgrade"},
	{"back up", "Back up:", "snapshot backup dump load revert"},
	{"repair", "Repair or restore a cluster (start with doctor):", "rebuild rejoin overrule remove-damaged"},
	{"migrate", "Move from etcd or another cluster:", "import abort-takeover migrate make-mirror"},
	{"about", "About this program:", aboutProgram},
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
  coordd doctor         find out what is wrong, and what to do next
  coordd help rebuild   restore a cluster after a disaster, or to a point in time

To try things out, run three members on this machine:
  coordd cluster

For a secure cluster, create a secret, copy it to three machines, and start a member on each:
  coordd secret new cluster.secret
  coordd --secret-file cluster.secret --expect 3 --join m1:2380,m2:2380,m3:2380 --data-dir /var/lib/coordd

      --secret-file     file from which members derive their certificates; enables TLS and authentication
      --expect          number of initial members, which bootstrap the cluster
      --join            peer addresses of the members
      --data-dir        directory for the data of this member

In place of etcd, keep its flags, variables or --config-file. This example has neither TLS nor authentication:
  coordd --name m1 --data-dir /var/lib/coordd \
    --listen-client-urls http://10.0.0.1:2379 --advertise-client-urls http://10.0.0.1:2379 \
    --listen-peer-urls http://10.0.0.1:2380 --initial-advertise-peer-urls http://10.0.0.1:2380 \
    --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380

All flags follow, with their defaults.
`

// shortHelp is coordd --help on a terminal, around the list of the commands. All of it fits on a screen of 24 lines
// and 80 columns.
const shortHelp = `coordd is a coordination store that speaks etcd's v3 API.

coordd cluster                    try it out: run three members on this machine
coordd [flags]                    run one member, with etcd's flags or these:
  --data-dir DIR                    directory for the data of this member
  --join m1:2380,m2:2380,m3:2380    peer addresses of the members
  --expect 3                        number of initial members
  --secret-file FILE                turn on TLS and authentication
  --config-file FILE                read all settings from a YAML file
coordd COMMAND [--endpoints HOST:2379] [--credentials DIR] [-w json]
%s
coordd help [COMMAND]             describe all commands, or one
coordd --help-all                 list all flags of a member
`

// waysToRestore is the advice for coordd restore.
const waysToRestore = "to restore a cluster, run coordd rebuild on one machine and coordd rejoin on the others, " +
	"or coordd cluster restore for a local one; coordd revert undoes writes, and coordd backup open shows a backup"

// helpOnScreen prints the short help, and returns the exit code.
func helpOnScreen(stdout, stderr io.Writer) int {
	var commands strings.Builder
	for _, task := range tasks {
		fmt.Fprintf(&commands, "  %-10s%s\n", task.label+":", task.commands)
	}
	if _, err := fmt.Fprintf(stdout, shortHelp, &commands); err != nil {
		return fail(stderr, err)
	}
	return 0
}

// help prints the usual ways to start and the flags of the server, and returns the exit code.
func help(stdout, stderr io.Writer) int {
	_, err := io.WriteString(stdout, waysToStart)
	if err := errors.Join(err, embed.WriteHelp(stdout)); err != nil {
		return fail(stderr, err)
	}
	return 0
}

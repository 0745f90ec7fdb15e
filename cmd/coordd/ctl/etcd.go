package ctl

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/cmd/coordd/offline"
)

// additions are the sub-commands and flags that etcd's programs do not have. Under their names, the
// sub-commands do not exist and the flags are hidden.
var additions = []string{
	"etcdctl lock --limit", "etcdctl lock --delay", "etcdctl elect --ttl",
	"etcdctl lock --try", "etcdctl lock --timeout", "etcdctl lock --exit-codes",
	"etcdctl elect --try", "etcdctl elect --timeout", "etcdctl elect --exit-codes",
	"etcdctl elect --run-timeout", "etcdctl elect --linger",
	"etcdctl lock --once-per", "etcdctl lock --run-timeout", "etcdctl lock --linger", "etcdctl txn --fail",
	"etcdctl lock --holder", "etcdctl elect --holder", "etcdctl lease grant --name", "etcdctl lease timetolive --name",
	"etcdctl put --ttl", "etcdctl lease timetolive --of-key", "etcdctl watch --expired",
	"etcdctl lease isolate", "etcdctl lease share", "etcdctl lease owners", "etcdctl lease list --owner", "etcdctl lease timetolive --owner",
	"etcdctl get --raw", "etcdctl get --at", "etcdctl get --since", "etcdctl get --until", "etcdctl watch --since", "etcdctl watch --times",
	"etcdctl auth enable --add-root", "etcdctl member remove --if-exists", "etcdctl member add --replica",
	"etcdctl member remove --keep", "etcdctl member remove --missing", "etcdctl member add --if-missing",
	"etcdctl make-mirror --delete-extra", "etcdctl make-mirror --progress-key",
	"etcdctl make-mirror --dest-credentials", "etcdctl make-mirror --dest-secret-file",
	"etcdctl defrag --data-dir", "etcdctl snapshot verify", "etcdctl snapshot restore --keep-revisions",
	"etcdutl snapshot restore --keep-revisions",
	"etcdctl snapshot restore --keep-leases", "etcdutl snapshot restore --keep-leases",
	"etcdctl snapshot restore --config-file", "etcdctl snapshot restore --env-file", "etcdctl snapshot restore --from-env",
	"etcdutl snapshot restore --config-file", "etcdutl snapshot restore --env-file", "etcdutl snapshot restore --from-env",
	"etcdctl snapshot restore --from-pid", "etcdutl snapshot restore --from-pid",
	"etcdctl snapshot save --force", "etcdctl snapshot restore --force", "etcdutl snapshot restore --force",
	"etcdctl snapshot save --for-etcd", "etcdctl snapshot save --allow-stale",
	"etcdctl snapshot restore --revision-digits", "etcdutl snapshot restore --revision-digits",
	"etcdctl snapshot restore --as-copy", "etcdutl snapshot restore --as-copy",
	"etcdctl check data", "etcdctl snapshot convert", "etcdctl compaction --now", "etcdctl compaction --at",
	"etcdctl snapshot status --peer-urls", "etcdutl snapshot status --peer-urls",
}

// etcdCommands are the commands that coordd has in common with etcd's programs, apart from their additions.
var etcdCommands = strings.Fields(`alarm auth check compaction defrag del downgrade elect endpoint get hashkv lease lock
	make-mirror member migrate move-leader put role snapshot txn user watch`)

// keepRawInPipes marks a command of etcd's programs and its sub-commands, whose piped output scripts rely on.
func keepRawInPipes(c *cobra.Command, path string) {
	if slices.Contains(additions, path) {
		return
	}
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[cli.RawInPipes] = ""
	for _, sub := range c.Commands() {
		keepRawInPipes(sub, path+" "+sub.Name())
	}
}

// Etcdctl returns the command for the name etcdctl. It has the commands and flags of that program, which
// also accept the shared flags before the name of the command. The version is that of the API.
func Etcdctl(version string) *cobra.Command {
	s := &settings{lookup: os.LookupEnv}
	root := newEtcdRoot("etcdctl", "A client for clusters of coordd and etcd")
	s.register(root.PersistentFlags())
	for _, addition := range []string{"credentials", "secret-file"} {
		root.PersistentFlags().Lookup(addition).Hidden = true
	}
	add := func(id, title string, list ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: id, Title: title})
		for _, c := range list {
			c.GroupID = id
			root.AddCommand(c)
		}
	}
	snapshot := newSnapshot(s)
	for _, c := range snapshot.Commands() {
		c.Hidden = c.Name() != "save" // etcdctl had them before release 3.6, and scripts still use them
	}
	add("kv", "Key-value commands", s.online(newGet(s), newPut(s), newDel(s), newTxn(s), newCompaction(s), newLease(s), newWatch(s))...)
	add("cluster", "Cluster maintenance commands", s.online(newAlarm(s), newDefrag(s), newDowngrade(s), newEndpoint(s), newMember(s), newMoveLeader(s), snapshot)...)
	add("concurrency", "Concurrency commands", s.online(newLock(s), newElect(s))...)
	add("auth", "Authentication commands", s.online(newAuth(s), newUser(s), newRole(s))...)
	check := cli.GroupCommand("check", "Check the speed and the memory of a cluster", newCheckPerf(s), newCheckDataScale(s))
	add("utility", "Utility commands", s.online(newMakeMirror(s), check)...)
	add("utility", "", NewCompletion(root.Name()), newEtcdVersion("etcdctl", version), &cobra.Command{
		Use:   "options",
		Short: "Print the flags that all commands accept",
		Args:  cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			cmd.Printf("The following options can be passed to any command:\n\n%s", root.PersistentFlags().FlagUsages())
		},
	})
	root.SetHelpCommandGroupID("utility")
	s.complete(root, "")
	return finish(root, `
Use "etcdctl options" for a list of global command-line options (applies to all commands).
`)
}

// Etcdutl returns the command for the name etcdutl. It has the commands and flags of that program. The
// version is that of the API.
func Etcdutl(version string) *cobra.Command {
	s := &settings{lookup: func(string) (string, bool) { return "", false }} // etcdutl uses no variables
	root := newEtcdRoot("etcdutl", "Commands for the files of members and for snapshots")
	s.registerOutput(root.PersistentFlags())
	files := s.forFiles()
	files.RegisterLockTimeout(root.PersistentFlags())
	root.AddCommand(s.offline(newDefragFiles(s)), s.offline(offline.NewHashKV(files)), s.offline(offline.NewMigrate(files)),
		s.offline(cli.GroupCommand("snapshot", "Show and restore snapshots", offline.NewSnapshotStatus(files), offline.NewSnapshotRestore(files))),
		NewCompletion(root.Name()), newEtcdVersion("etcdutl", version))
	s.complete(root, "")
	return finish(root, `{{if .HasAvailableInheritedFlags}}
Global Flags:
{{.InheritedFlags.FlagUsages | trimTrailingWhitespaces}}
{{end}}`)
}

func newEtcdRoot(name, short string) *cobra.Command {
	return &cobra.Command{
		Use:               name,
		Short:             short,
		SilenceErrors:     true,
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
}

// finish removes the additions from the commands below root and sets their common properties. The text
// ends the usage of each command.
func finish(root *cobra.Command, end string) *cobra.Command {
	name := root.Name()
	var visit func(c *cobra.Command, path string)
	visit = func(c *cobra.Command, path string) {
		for _, sub := range c.Commands() {
			at := path + " " + sub.Name()
			if slices.Contains(additions, at) {
				c.RemoveCommand(sub)
				continue
			}
			visit(sub, at)
		}
		c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = slices.Contains(additions, path+" --"+f.Name) })
		cli.ReadNumbers(c.Flags())
		cli.ReadNumbers(c.PersistentFlags())
		c.Long = strings.ReplaceAll(c.Long, "coordd "+c.Name(), name+" "+c.Name())
		c.Example = strings.ReplaceAll(c.Example, "coordd ", name+" ")
		c.SetUsageTemplate(usageEtcd + end)
		c.SetFlagErrorFunc(func(c *cobra.Command, err error) error { // the exit code is 1
			return cli.AdviseFlag(c.Flags(), c.CommandPath(), err)
		})
	}
	prepare(root)
	visit(root, name)
	keepRawInPipes(root, name)
	return root
}

// usageEtcd is a template for cobra with the form of etcd's programs.
const usageEtcd = `Usage:
  {{if .HasAvailableSubCommands}}{{.CommandPath}} [command]{{else}}{{.UseLine}}{{end}}{{if .HasExample}}

Examples:
{{.Example}}{{end}}{{if .HasAvailableSubCommands}}{{$cmds := .Commands}}{{if eq (len .Groups) 0}}

Available Commands:{{range $cmds}}{{if .IsAvailableCommand}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}{{else}}{{range $group := .Groups}}{{if .Title}}

{{.Title}}{{range $cmds}}{{if and (eq .GroupID $group.ID) (or .IsAvailableCommand (eq .Name "help"))}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}{{end}}{{end}}{{end}}{{end}}{{if and .HasAvailableLocalFlags (or .HasParent (eq (len .Groups) 0))}}

Flags:
{{.LocalFlags.FlagUsages | trimTrailingWhitespaces}}{{end}}
`

// newEtcdVersion returns the command version of one of etcd's programs, whose output scripts parse.
func newEtcdVersion(name, version string) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of " + name + " whose commands and flags this program has",
		Run: func(cmd *cobra.Command, _ []string) {
			minor := version[:strings.LastIndex(version, ".")]
			fmt.Fprintf(cmd.OutOrStdout(), "%s version: %s\nAPI version: %s\n", name, version, minor) // there is no other place to report an error
		},
	}
}

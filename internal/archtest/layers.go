package archtest

// This file contains the table of layers. imports.go compares the imports of every package with it.

// layer assigns a layer to a directory and to all directories below it without an entry of their
// own. A package may import packages of lower layers and of its own entry. Other imports need an
// edge in alsoAllowed.
type layer struct {
	path string
	n    int
	why  string
}

// toolsLayer is the layer of programs and test tools. Everything below it is a library.
const toolsLayer = 8

var layers = []layer{
	{"pkg", 0, "building blocks that do not depend on coordd"},
	{"pkg/clock", 0, "wakes a goroutine that waits for work"},
	{"pkg/fanout", 0, "many calls at a time, with their results in order"},
	{"mvcc/index", 0, "which keys of an interval a reader needs"},
	{"pkg/userfile", 0, "keeps paths at their files when the working directory changes, and resolves links"},
	{"pkg/userfile", 0, "reads the files that users name, up to a limit"},
	{"pkg/transport", 0, "the certificates on which connections depend"},
	{"server/gateway", 0, "rules that the HTTP handlers of members and proxies share"},
	{"server/gateway", 0, "Go's profiles over HTTP, without the default mux"},
	{"pkg/keytext", 0, "keys, values and commands as text for a terminal"},
	{"pkg/spelling", 0, "numbers, paths and endpoints as people type them"},
	{"pkg/transport", 0, "a network in memory, for embedded members and tests"},
	{"protocol", 0, "names, limits and formats on which clients, proxies and members agree"},
	{"protocol", 0, "passes responses within a process without decoding them"},
	{"protocol/hangup", 0, "follows the frames of HTTP/2, and has those that we add to gRPC's"},
	{"protocol/hangup", 0, "whether the client has ended a call or a connection"},
	{"protocol", 0, "when one member is slower than another"},
	{"pkg/dial", 0, "look-ups, dials and time limits that tell slow from dead"},
	{"pkg/advice", 0, "the kinds of problems, and the next steps for each"},
	{"protocol/errtext", 1, "recognizes errors that offer only a text"},
	{"pkg/syserr", 0, "recognizes errors of the system by their Unix names"},
	{"pkg/vfs", 0, "opens, renames and replaces files that are in use, also on Windows"},
	{"datadir/layout", 0, "the files of a data directory, and what each swap does with them"},
	{"pkg/vfs", 0, "the temporary copies of data that a program removes before an abrupt end"},
	{"pkg/syserr", 0, "recognizes the errors of a full disk"},
	{"pkg/vfs", 0, "abandons an operation on a disk or store that hangs"},
	{"wal", 0, "the error through which offline tools reach the rest of a damaged WAL"},
	{"pkg/pace", 1, "the limits of bulk work, which yields to the WAL"},
	{"secret", 1, "the certificates that follow from the secret of a cluster"},
	{"pkg/vfs", 1, "small files with a checksum, which are replaced as a whole"},
	{"pkg/vfs", 1, "a file system without fsync"},
	{"pkg/vfs", 1, "replaces a file atomically and durably"},
	{"datadir", 1, "the files that a member keeps when it returns after damage"},
	{"datadir/fstab", 1, "whether the volume of a directory is mounted"},
	{"protocol/period", 1, "when a periodic job is due, and the record of its last run"},
	{"api", 1, "messages, services and errors that all other packages share"},
	{"protocol/groupkeys", 1, "the keys of a group of instances, and what they mean"},
	{"recovery/order", 1, "the value of --rebuild"},
	{"protocol/errcode", 2, "sends the kinds of errors to other programs, and reads them"},
	{"protocol", 2, "what clients and members share about batches of calls"},
	{"secret", 2, "writes the file with the secrets, and folders with credentials"},
	{"protocol", 2, "carries idempotency keys of any bytes in gRPC metadata"},
	{"server/rpc", 2, "divides the connections of a member among its clients"},
	{"cluster/lineage", 2, "how two clusters are related"},
	{"doctor", 2, "conclusions from descriptions of a cluster"},
	{"admin/locklist", 2, "lists of locks for the commands and the console"},
	{"admin/browse", 2, "keys as folders, for the commands and the console"},
	{"wal", 2, "the WAL, which stores uninterpreted bytes"},
	{"snap", 2, "snapshot files, which are uninterpreted bytes, too"},
	{"mvcc/backend", 2, "the bbolt file and its tail, which store uninterpreted rows"},
	{"datadir", 3, "the data file or snapshot that the WAL of a stopped member continues"},
	{"mvcc", 3, "revisions over the backend"},
	{"lease", 3, "the lease table, which stores ids and keys and leaves deletions to apply"},
	{"apply", 2, "the traits of each kind of log entry"},
	{"mvcc/timeline", 3, "the times of revisions, over the backend"},
	{"apply", 4, "what users may do with leases, from the tables of both"},
	{"internal/tables", 4, "replicated tables that may read the keys, such as the quotas of prefixes"},
	{"apply/outcome", 3, "the outcomes of writes that may be sent again, over the backend"},
	{"auth", 3, "users and roles over the backend"},
	{"member", 3, "membership over the backend"},
	{"watch", 4, "event streams, from the history in mvcc and the results of apply"},
	{"member", 4, "the format level that each feature needs"},
	{"cluster/restored", 4, "what a restore or a recovery leaves for the first members of the new cluster"},
	{"cluster/ownaddr", 4, "guesses the address that a member advertises"},
	{"cluster/ownaddr", 4, "the entry of a new member in the list of members"},
	{"raftnode", 4, "Raft over wal and snap, without interpreting entries"},
	{"peer", 4, "transport of messages and snapshots, without interpreting them"},
	{"cluster/ask", 4, "questions to other members by their addresses, and to many at once"},
	{"cluster/splitbrain", 4, "the decision which cluster is the real one, over what a member knows and hears"},
	{"archive", 4, "the objects of the continuous archive, and the stores that keep them"},
	{"archive/replay", 5, "the data file for a state in an archive"},
	{"apply", 5, "the state machine, which changes keys, leases and the other tables together"},
	{"datadir", 5, "the files of a member, and how they are created"},
	{"snapshot", 5, "snapshot files for users: write, verify, restore"},
	{"recovery", 5, "a new cluster from the data of stopped members"},
	{"recovery/sessions", 5, "ends the sessions in restored data, so that no old holder of a lock passes its fence"},
	{"recovery/rebuild", 5, "disaster recovery: a new cluster from the best data, and the return of the other members"},
	{"recovery/takeover", 5, "members agree on the data with which they continue a cluster of etcd"},
	{"recovery/ordered", 6, "the settings of a member, as a rebuild needs them"},
	{"recovery/ordered", 6, "a rebuild or a rejoin at the start of a member"},
	{"server", 6, "a member, assembled from all lower layers"},
	{"server/internal", 6, "parts of a member that other programs cannot import"},
	{"server/lessor", 6, "the leases of a running member, over a small interface of its own"},
	{"server/access", 6, "credentials of callers, over a small interface of its own"},
	{"server/rpc", 6, "the audit log, over messages and callers"},
	{"server/backup", 6, "snapshots at intervals, over a function that opens one"},
	{"server/space", 6, "automatic compaction, over a small interface of its own"},
	{"server/integrity", 6, "comparison of the data of the members, over small interfaces of its own"},
	{"server/lock", 6, "locks and elections, over a small interface of its own"},
	{"server/membership", 6, "membership of a running member, over small interfaces of its own"},
	{"cluster/founding", 6, "the protocol by which members without data form a cluster"},
	{"server/rpc", 6, "gRPC services over small interfaces of their own"},
	{"server/httpapi", 6, "HTTP over small interfaces of its own"},
	{"embed", 7, "a server inside another program"},
	{"client", 7, "the Go client, which other programs import"},
	{"client/keyspace", 7, "which cluster and which namespace a client sees"},
	{"proxy", 7, "proxies between clients and servers"},
	{"admin/browse", 7, "the versions of keys, read through the client"},
	{"admin/locklist", 7, "periodic jobs and groups with their problems, read through the client"},
	{"admin/revert", 7, "old states of keys, written through the client"},
	{"admin/account", 7, "the parts of tenants, added and removed through the client"},
	{"admin/account", 7, "changes of passwords, checked through the client"},
	{"console", 7, "the console for browsers, over a connection to the API"},
	{".", 7, "the README and the changelog, which only programs may link"},
	{"docs", 7, "the pages of the manual, which only programs may link"},
	{"checks", 7, "the findings of doctor as metrics, for programs that embed a member"},
	{"console", 7, "the console for programs that embed a member"},
	{"cmd", toolsLayer, "programs"},
	{"examples", toolsLayer, "programs that users copy"},
	{"tests/internal/sim", toolsLayer, "whole clusters in one process; names that it uses count as used"},
	{"internal/test", toolsLayer, "tools of tests; only tests import them"},
	{"embed/coorddtest", toolsLayer, "clusters for the tests of other programs"},
	{"internal/archtest", toolsLayer, "the rules of this table"},
}

// edge is a set of imports: from the directories in from to those in to, including the directories
// below them.
type edge struct {
	from, to []string
	exact    bool // only the packages in to, not those below them
	why      string
}

// alsoAllowed are the permitted imports within a layer.
var alsoAllowed = []edge{
	{
		from:  []string{"doctor"},
		to:    []string{"protocol/errcode"},
		exact: true,
		why:   "it decides by the codes in errors and reports",
	},
	{
		from:  []string{"doctor"},
		to:    []string{"cluster/lineage"},
		exact: true,
		why:   "doctor compares only positions of one cluster, by the same rule as a rebuild",
	},
	{
		from:  []string{"protocol/hangup"},
		to:    []string{"protocol/hangup"},
		exact: true,
		why:   "after a GOAWAY frame, the end of a connection is no proof",
	},
	{
		from:  []string{"pkg/transport", "protocol/hangup", "pkg/syserr"},
		to:    []string{"pkg/syserr"},
		exact: true,
		why:   "Windows has other numbers for the errors that they recognize",
	},
	{
		from:  []string{"pkg/vfs"},
		to:    []string{"pkg/vfs"},
		exact: true,
		why:   "its files are renamed and deleted while they are open",
	},
	{
		from:  []string{"pkg/transport", "pkg/userfile"},
		to:    []string{"pkg/userfile"},
		exact: true,
		why:   "they use the paths of certificates and sockets again later",
	},
	{
		from:  []string{"pkg/transport", "pkg/userfile"},
		to:    []string{"pkg/userfile"},
		exact: true,
		why:   "they read certificates and keys that users name",
	},
	{
		from:  []string{"protocol/errtext"},
		to:    []string{"api/errs", "pkg/advice"},
		exact: true,
		why:   "it recognizes the texts of these errors, and the kinds in those of stored records",
	},
	{
		from:  []string{"pkg/transport"},
		to:    []string{"pkg/dial"},
		exact: true,
		why:   "it looks up the names in certificates",
	},
	{
		from:  []string{"secret"},
		to:    []string{"api/coorddpb"},
		exact: true,
		why:   "members and doctor draw the same conclusions from reports of used credentials",
	},
	{
		from:  []string{"cluster/ask"},
		to:    []string{"peer"},
		exact: true,
		why:   "the real network makes its calls with package peer",
	},
	{from: []string{"datadir"}, to: []string{"apply"}, exact: true, why: "a new member begins with a machine"},
	{
		from:  []string{"snapshot"},
		to:    []string{"apply", "datadir", "recovery/sessions"},
		exact: true,
		why:   "a snapshot is read as a machine, and restored to a data directory",
	},
	{
		from:  []string{"archive/replay"},
		to:    []string{"apply", "datadir", "snapshot"},
		exact: true,
		why:   "the entries after a snapshot are applied, and a new member begins with the result",
	},
	{
		from:  []string{"recovery/rebuild"},
		to:    []string{"apply", "datadir", "snapshot", "archive/replay", "recovery/sessions"},
		exact: true,
		why:   "a new member begins with the data of a directory, a snapshot or the archive",
	},
	{from: []string{"recovery/sessions"}, to: []string{"apply"}, exact: true, why: "it changes the keys and leases of a machine"},
	{
		from:  []string{"recovery"},
		to:    []string{"apply", "datadir", "recovery/sessions"},
		exact: true,
		why:   "the entries of a stopped member are applied, and a new member begins with the result",
	},
	{
		from:  []string{"recovery/takeover"},
		to:    []string{"apply", "datadir", "recovery", "recovery/etcdwal"},
		exact: true,
		why:   "a takeover reads and converts the data of etcd as an import does",
	},
	{
		from: []string{"server", "recovery/ordered"},
		to:   []string{"recovery/ordered", "recovery/ordered"},
		why:  "a member carries out an order before it opens its files",
	},
	{from: []string{"recovery/ordered"}, to: []string{"cluster/founding"}, why: "it resolves --join as a member does"},
	{from: []string{"server"}, to: []string{"server/lessor"}, why: "the server assembles a member from its parts"},
	{from: []string{"server/rpc"}, to: []string{"server/rpc"}, why: "the audit log gets a line for each call"},
	{
		from: []string{"server/rpc"},
		to:   []string{"server/lock"},
		why:  "the services Lock and Election are thin layers over package lock",
	},
	{from: []string{"server"}, to: []string{"server/access"}, why: "the server assembles a member from its parts"},
	{from: []string{"server"}, to: []string{"server/backup"}, why: "the server assembles a member from its parts"},
	{from: []string{"server"}, to: []string{"server/space"}, why: "the server assembles a member from its parts"},
	{from: []string{"server"}, to: []string{"server/membership"}, why: "the server assembles a member from its parts"},
	{from: []string{"server"}, to: []string{"server/integrity"}, why: "the server assembles a member from its parts"},
	{from: []string{"server"}, to: []string{"cluster/founding"}, why: "the server assembles a member from its parts"},
	{from: []string{"server"}, to: []string{"server/internal"}, why: "the server and its services share these parts"},
	{
		from: []string{"embed/coorddtest"},
		to:   []string{"internal/test/testnode", "internal/test/testbed"},
		why:  "other programs cannot import an internal package",
	},
	{from: []string{"internal/test"}, to: []string{"internal/test"}, why: "the tools of tests build on each other"},
	{
		from:  []string{"server/boot"},
		to:    []string{"cluster/founding", "server/membership", "server/backup"},
		exact: true,
		why:   "a new member founds or joins its cluster, but begins no empty one beside its snapshots",
	},
	{
		from:  []string{"server/admission"},
		to:    []string{"cluster/founding", "server/membership", "server/boot", "server/applyloop"},
		exact: true,
		why:   "a member asks the addresses of --join, and describes its files, data and members",
	},
	{from: []string{"protocol/groupkeys"}, to: []string{"api/kvpb"}, why: "a group is read from its pairs"},
	{
		from: []string{"console"},
		to:   []string{"console"},
		why:  "other programs cannot import an internal package",
	},
	{from: []string{"embed"}, to: []string{"client"}, why: "embed provides a client in the same process"},
	{
		from:  []string{"client/keyspace"},
		to:    []string{"client"},
		exact: true,
		why:   "it asks through the client that it describes",
	},
	{
		from: []string{"client/mirror", "admin/revert", "console"},
		to:   []string{"client/keyspace"},
		why:  "they compare the keys of a client with keys from elsewhere",
	},
	{from: []string{"proxy"}, to: []string{"client"}, why: "a proxy is a client of the servers behind it"},
	{
		from:  []string{"admin/browse"},
		to:    []string{"client"},
		exact: true,
		why:   "the history is read with ranges and watches",
	},
	{
		from:  []string{"admin/locklist", "console", "checks"},
		to:    []string{"client", "admin/locklist"},
		exact: true,
		why:   "the console and the metrics find jobs and groups as the commands do",
	},
	{
		from:  []string{"admin/revert"},
		to:    []string{"client", "admin/browse"},
		exact: true,
		why:   "a revert reads the history, and writes with transactions",
	},
	{
		from:  []string{"console"},
		to:    []string{"client", "admin/browse", "admin/revert"},
		exact: true,
		why:   "the console lists and undoes changes as the commands do",
	},
	{
		from:  []string{"admin/account", "admin/account"},
		to:    []string{"client", "admin/browse"},
		exact: true,
		why:   "they change users through the client, and a new tenant must not get the history of its prefix",
	},
	{
		from:  []string{"console"},
		to:    []string{"admin/account", "admin/account"},
		exact: true,
		why:   "the console adds tenants and changes passwords as the commands do",
	},
}

// never are imports that are forbidden regardless of the layers. The table names those that are
// tempting.
var never = []edge{
	{
		from: []string{"cmd/coordd/internal"},
		to:   []string{"cmd/coordd/ctl"},
		why:  "ctl assembles the commands from these parts",
	},
	{
		from: []string{"server/applyloop"},
		to:   []string{"server"},
		why:  "the other parts of a member use the apply loop, and it knows none of them",
	},
	{
		from: []string{"mvcc"},
		to:   []string{"lease", "watch", "raftnode"},
		why:  "mvcc does not depend on lease, watch or raftnode: a key stores its lease as a number, and events are results",
	},
	{
		from: []string{"embed", "client"},
		to:   []string{"console", "console"},
		why:  "a program links the console only if it sets Config.ConsoleHandler",
	},
	{
		from: []string{"embed", "client", "server"},
		to:   []string{"checks", "doctor"},
		why:  "a program links doctor only if it sets Config.Checks or Config.ConsoleHandler",
	},
	{
		from: []string{"internal/test/testbed"},
		to:   []string{"server", "embed"},
		why:  "the tests of these packages import testbed",
	},
	{
		from: []string{"wal", "snap"},
		to:   []string{"mvcc"},
		why:  "wal and snap do not depend on mvcc: they store bytes, so recovery does not depend on the data model",
	},
	{
		from:  []string{"server/rpc", "server/httpapi", "server/lock", "server/membership", "server/lessor", "server/access", "server/space", "server/integrity", "cluster/founding", "server/internal"},
		to:    []string{"server"},
		exact: true,
		why:   "services depend on small interfaces instead of the server, so they can be tested and reused without a node",
	},
	{
		from: []string{"server/rpc", "server/httpapi", "server/lock", "server/membership"},
		to:   []string{"server/lessor"},
		why:  "services use leases through small interfaces",
	},
	{
		from: []string{"server", "apply", "mvcc", "watch", "lease", "auth", "member", "raftnode", "peer"},
		to:   []string{"client", "proxy"},
		why:  "the server is not a client of itself: such calls would wait for their own locks and lose the types of errors",
	},
}

// only are packages that may import no packages of the product except these.
var only = []edge{
	{
		from: []string{"pkg"},
		to:   []string{"pkg", "pkg/dial", "pkg/userfile", "pkg/userfile", "pkg/syserr", "pkg/vfs"},
		why:  "pkg does not depend on coordd, so other programs can use it; these internal packages need only the standard library and x/sys",
	},
	{
		from: []string{"client"},
		to:   []string{"api", "pkg", "client", "pkg/advice", "protocol", "protocol/errcode", "protocol/errtext", "protocol", "pkg/keytext", "protocol/groupkeys", "client/keyspace", "protocol/period", "pkg/dial", "pkg/userfile", "protocol", "protocol", "pkg/clock", "secret"},
		why:  "the client imports only api, pkg and a few small internal packages, so that programs with a client do not link a server",
	},
}

// foreign are prefixes of modules that the root module must not import, with the reason.
var foreign = map[string]string{
	"go.etcd.io/etcd/": "coordd does not use etcd's code; tests/ uses etcd's client as an independent user",
}

// layerOf returns the layer of a directory: the longest entry that contains it.
func layerOf(dir string) (place layer, ok bool) {
	for _, l := range layers {
		if within(dir, l.path) && len(l.path) > len(place.path) {
			place, ok = l, true
		}
	}
	return place, ok
}

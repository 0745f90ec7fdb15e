package etcddata

// This part, the files etcdrules*.go, applies entries of etcd's log with the outcomes that they have in etcd.
//
// etcd decides about a request when it applies the entry, so its log also contains refused requests. A
// [logReplay] decides as etcd does. It passes the accepted requests to the machine as those of a member,
// which need no permission, and an empty entry for each of the others.
//
// # Where etcd differs from package apply
//
//   - Access to keys needs credentials of the newest revision of users and roles, even for root.
//   - Changes of users and roles accept credentials of any revision.
//   - Compactions, alarms, grants of leases and revokes of leases without keys need no credentials.
//   - Hashes of passwords are in base64. See [auth.Etcd] for names and permissions.
//   - A lease has a shortest TTL.
//   - A read in a transaction may have an unknown order, and the revision -1 before the first compaction.
//
// Package etcdmembers interprets the entries about members.
//
// # Where releases of etcd differ
//
// Early patch releases of 3.5 and 3.6 omit some checks:
//
//   - the permissions for nested transactions, and for the lease and the previous value of a put in a
//     transaction
//   - the alarm NOSPACE for nested transactions
//   - in 3.5, all permissions during an alarm
//
// The files do not name the patch release. If only these checks refuse a request, its outcome is unknown,
// and so are the revisions of all later writes. The replay then ends with [ErrUndecided].
//
// The package starts no goroutine and has no lock.

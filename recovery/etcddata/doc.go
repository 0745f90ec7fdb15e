// Package etcddata reads the data of stopped members, and combines them into one data file: those of etcd for an import
// or a takeover, and those of coordd for a return to etcd.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Import] reads the data of etcd, and [Export] those of coordd.
//   - replay.go applies the entries of etcd's log by etcd's rules.
//   - members.go finds the members of a cluster of etcd in the files of a stopped member.
//
// # What is lost
//
// A member has its data file, and a WAL with the entries after it. [Import] and [Export] apply all these
// entries with the state machine of package apply, so the result has everything that the member has ever
// acknowledged. The entries of etcd have the outcomes that they have there, see replay.go.
//
// That includes entries of which the member does not know whether they are committed. A client may have
// a response to such a write, because the leader tells its followers later than its clients. If it has
// none, its write may or may not happen, so it is no error to apply it.
//
// If there is data of several members, they use the most advanced log, by the rule of Raft's elections. If
// these members are a majority of the voters, that log has all committed entries, so nothing is lost.
// Otherwise, the other members may have acknowledged writes that are missing.
package etcddata

// Package dump writes keys as text, and reads such text as a state that package revert can restore. It also reads
// the JSON of "consul kv export" and "etcdctl get". docs/commands.md#the-format-of-a-dump describes the format.
//
// This package is not a supported API: programs should use client or embed.
//
// # Invariants
//
//   - A dump depends only on the namespace, the prefix, the keys and the values, so equal states give equal files.
//     A partial dump also names the ranges that its user could read, and a load deletes no key outside them.
//   - A dump contains only printable characters, tabs and line feeds. No line ends with a space or a tab.
//   - The last line is written after all keys, and no other line begins like it. So [Read] refuses a dump that has
//     failed or was cut at any byte.
//   - Read accepts all that Write of any release has written, with the same result. It refuses an edit that would not
//     give what it looks like. If Write prints the same text for another value, Read can only note a doubt.
//   - Read reads its input once, and checks all of it. A later change of the file has no effect.
//
// # Memory
//
// A [File] keeps its values in a spool, in the order of the input. It sorts the keys in runs of a limited size, which
// also go to the spool, and merges the runs when it is read. So memory holds one value, and one key of each run.
//
// For 100,000 values of 10 kB, dump took 58 MB of memory and load 104 MB (peak RSS, linux/amd64, 2 cores). Large
// responses need more: etcd 3.5 sends 1,000 values at once.
package dump

// Package releases tests the two promises to users of earlier releases.
//
// What any release has stored keeps opening:
//
//   - Its data directories and snapshots open with all contents.
//   - Its archives can be listed, verified, restored and continued, also after a change of the key.
//   - Its secrets and credentials keep working, and revoked credentials stay revoked.
//   - Its dumps load, and a new dump of the same keys has the same text.
//   - A rebuild or an order that it has begun can be finished, also in the middle of its swap, and the files that it
//     has kept can be read.
//   - So can a restore or a recovery by a command that no longer exists, and the rebuild on a read replica.
//   - A cluster that has begun empty beside its backups serves, and these backups can still be restored.
//   - A copy that it has made does not replace production.
//
// These files are in testdata, with keys that were created only for them. The flag -rewrite stores them again.
//
// What follows the manual of the previous release keeps working:
//
//   - The commands, programs and examples of that manual run against the current source.
//   - Each flag, command and route that it shows exists.
//   - A cluster is upgraded member by member under writes, and goes back while its format level is held.
//   - The previous release opens the data directories and snapshots of this one, at its own format level.
//   - Its programs share locks, queues, barriers and groups with programs of this one.
//
// The list in breaks_test.go has each intended exception, with its upgrade step.
//
// The tests of the second promise build the previous release from the git history. They are skipped with -short, and
// without the history. With COORDD_TEST_RELEASES=required, a missing history is a failure.
package releases

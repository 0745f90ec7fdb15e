// Package releases tests the promises to users of earlier releases:
//
//   - Their data directories and snapshots open with all contents.
//   - Their archives can be listed, verified, restored and continued, also after a change of the key.
//   - Their secrets and credentials keep working, and revoked credentials stay revoked.
//   - Their dumps load, and a new dump of the same keys has the same text.
//   - A rebuild that they have begun can be finished, and the files that it has kept can be read.
//   - A cluster of each release but the first is upgraded member by member, and can return while its
//     format level is held. After the level has risen, a release that lacks it stops with an error.
//   - The previous release opens the data directories and snapshots of this one, at its own format level.
//   - Programs of the previous release share locks, queues, barriers and groups with programs of this one.
//   - No exported name, flag, command or route of the previous release is lost.
//
// The tests build two releases from the git history: the previous one, and the oldest that upgrades
// member by member. Of the others, they open the data in testdata. The flag -all builds and upgrades
// these releases, too, and -rewrite stores their data again. Archives, secrets, dumps and rebuilt
// directories also come from testdata, with keys that were created only for them.
//
// Tests that build a release are skipped with -short, and without the history. With
// COORDD_TEST_RELEASES=required, a missing history is a failure.
package releases

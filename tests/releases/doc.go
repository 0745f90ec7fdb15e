// Package releases tests the promises to users of earlier releases, with programs that it builds from
// the git history:
//
//   - Their data directories and snapshots open with all contents.
//   - A cluster of each release but the first is upgraded member by member, and can return while its
//     format level is held. After the level has risen, a release that lacks it stops with an error.
//   - No exported name, flag, command or route of the previous release is lost.
//
// The tests are skipped with -short, and without the history. With COORDD_TEST_RELEASES=required, a
// missing history is a failure.
package releases

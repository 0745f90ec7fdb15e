// Package mutation tests the simulation. It adds deliberate bugs to copies of the product, one at a
// time, and expects the simulation to find them.
//
// A [Mutation] replaces one piece of text in one file. The product does not depend on this package.
// [Mutations] returns the list. An ordinary test checks that the list fits the source, so a change
// of the source may require a change of the list.
//
// With the build tag mutate, a further test copies the module and adds the bugs to the copy, each
// behind a switch in the environment. Only a bug outside the bodies of functions needs its own build.
// With each bug, the test runs the simulation until a seed fails or hangs. If the simulation
// does not find the bug in its first seeds, a test of the mutated package may find it, if that test
// passes without the bug. That does not count for the bugs of drillMutations. For those of
// wholeMutations, the test runs only the seeds of tests/whole, and for those of rebuildMutations,
// orderMutations and wipedMutations only their drills. The bugs of rareGuardMutations go to the tests of their
// packages first.
//
//	make mutations              run all mutations
//	make mutations ONLY=fsync   run mutations whose names match the pattern
//
// With the same tag, TestChaosFindsBugs builds the program with [ChaosMutations], and expects coordd cluster chaos to
// find each of them.
package mutation

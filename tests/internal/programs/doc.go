// Package programs keeps programs running through a rebuild of real members, and checks what their locks, jobs, shards
// and registrations do. The tests in tests/clients add Patroni, and those in tests/releases a member of an earlier
// release.
//
// # Steps
//
//  1. The programs start in a fixed order. For each claim, such as a lock, the first program holds it and two others
//     wait.
//  2. The test fixes the state to which the cluster will return.
//  3. The first program releases its claim, and keeps its session if its package allows that. The next one gets the
//     claim.
//  4. The cluster is destroyed and restored, so it loses exactly these hand-overs.
//  5. The first program asks for the claim again.
//
// Each step waits for its effect, so the speed of the machine does not change what is lost. If the outage outlasts a
// session, its program only opens the next one earlier.
//
// # Checks
//
// A holder makes a fenced write twice a second, and continues after a refusal. It stops only when its package reports
// the loss, so a program that keeps a lost claim never resumes. [Scenario.Violations] checks the writes that have
// passed. [Scenario.AwaitResumed] checks that each claim becomes free, and that each program gets it again.
package programs

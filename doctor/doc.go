// Package doctor diagnoses the problems of a cluster from the descriptions of its members, for the command coordd
// doctor.
//
// This package is not a supported API: programs should use client or embed.
//
// A description is the response to the call Describe: the cluster as one member sees it, with a
// report of each member that has answered. [Summarize] returns the state of the cluster in a few
// figures. [Examine] returns findings: what was seen, what it means, and what to do next.
//
// Both are pure functions. They use no clock, since each report has the time of its member and its
// earlier counters. The package has no goroutines and no locks.
//
// # Invariants
//
//   - A member without a report never counts as working. So the number of tolerated failures, and
//     the members that may be restarted, err on the safe side.
//   - Advice is safe to follow also if the answering member is the one that is cut off. No step
//     deletes data of a member, except for damaged files that it has replaced.
//   - A cluster that serves is degraded if, and only if, a finding degrades it. A broken one always does.
//   - A healthy cluster has no alarm, no [Fault], and no member with trouble. Each Fault is also a finding with the
//     same sentences. A [Move] alone is only advice.
//   - A [Summary] judges each endpoint. Its measurements describe one cluster, and come from no other one.
//   - All texts in results are printable. Names, paths and errors from members cannot control a
//     terminal, and they are quoted in commands.
//
// # Checks
//
// [Checks] declares each check once, and docs/checks.md is generated from it. Methods of exam produce the findings,
// and are listed in checks. symptoms.go merges the symptoms that the voters report, for slow.go and links.go. The
// commands produce the findings about a stopped member. Those about jobs and groups come from [Services].
//
// # Steps
//
// The first step of a finding is the one that comes next. By default, the command and the console show only that step
// and any fallback, so it names its own conditions. After a lost quorum, a rebuild is only the fallback if the missing
// members could still restore the quorum. [Condense] folds and merges findings for the command, as the table of checks
// declares.
//
// # Endpoints
//
// An endpoint that is quarantined or belongs to another cluster degrades the result. One that is silent, refuses the
// call, waits for other members or is a removed member is urgent, which does not change the exit code of status. A
// proxy or a load balancer passes the call to one member, and a proxy with a namespace hides the cluster. Of several
// clusters, the summary describes the first one that has a leader. If no endpoint answers, status and doctor print only
// an error, also with -w json.
//
// # Stale flags
//
// A member with data takes the other members from those data. It needs --join and --expect only without data, so a
// change of members usually needs no edit. seeds.go reports the three cases in which old values can do harm:
//
//   - A second cluster. Members bootstrap if exactly --expect of them have no data, their lists lead to nobody else,
//     and no other member reaches them. With --initial-cluster, a majority of the list suffices. That is harm if the
//     other voters would still be a quorum, or if one lost disk is enough. A secret does not help, because the wiped
//     members have it. An archive on another disk does, because no cluster begins empty beside a backup. A larger loss
//     has cost the quorum anyway, and an empty cluster then leaves the survivors' data intact.
//   - A lost member. One seed that answers is enough to join, so a member is lost only if its list has no other member.
//     With a secret or certificates, a stranger at a former address counts as silent. Without them, a member joins the
//     stranger if its own seeds are down, and waits if it sees both clusters. That is harm if the cluster could serve
//     without the member and its seeds.
//   - No automatic restore. It needs exactly the voters in --join and --expect, to prove that none has survived.
//
// A rebuild waits for as many voters as its data list. If only a backup is left, a higher --expect counts, and the
// finding rebuild-unfinished has the step that ends that wait.
//
// # The newest data
//
// Without a leader, newest.go compares the ends of the members' logs and of the archive. It names a machine on which
// package rebuild accepts the data: no member that answers has committed an entry that they lack.
//
// # Containers
//
// A member reports whether its container ends with it. Nobody can then stop it and run a command, so its steps give
// orders, see containers.go. An order that doctor composes names only clusters whose origin a member has reported.
// While a member waits with an order to replace its cluster, the advice for a lost quorum gives no other one.
//
// # Restarts
//
// A member may not be restarted if writes would then stop, or wait for something slow. If they wait already, the sick
// voters that the quorum can spare may be restarted.
//
// Past crashes only suggest that a member will fail again. They lower the tolerated failures, and hold back the restart
// of voters that have not crashed. They never hold back a member that has crashed itself, and never lower the working
// voters of a serving cluster below a quorum.
package doctor

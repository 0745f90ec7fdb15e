// Package doctor draws conclusions from descriptions of a cluster.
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
//     deletes data of a member.
//   - Each [Fault] of a summary degrades it, and is one urgent finding with the same sentences.
//     A [Move] alone is only advice.
//   - All texts in results are printable. Names, paths and errors from members cannot control a
//     terminal, and they are quoted in commands.
//
// # Checks
//
// Each check is a method of exam, and is listed in checks. Those about members and their connections
// are in members.go, links.go and catchup.go, those about files in storage.go, and those about
// settings and clients in settings.go and revisions.go. symptoms.go merges the symptoms that the
// voters report, for slow.go and links.go.
//
// # Findings
//
// Each item has the name of a check, its severity, and its condition. Findings about rates need up to 15 s after the
// start of a member.
//
//   - different-clusters (broken): The endpoints differ in cluster id or origin.
//   - endpoint-fails (broken): An endpoint has an error, and is not that of a member that is down, is slow or catches
//     up.
//   - stands-aside, split (broken): A member knows of another cluster in its place.
//   - place-contested (urgent): Another cluster claims its place, and they do not both serve.
//   - member-copied (urgent): Two processes have the data of one member. It is broken if an endpoint is the clone,
//     and advice for a day after the clone has stopped.
//   - quorum-lost (broken): Too few voters answer.
//   - no-leader (broken): Enough voters run, but none leads.
//   - member-down (broken; urgent for a learner or a replica): Nobody reaches a member.
//   - member-never-started (urgent): A member was added, and has never answered.
//   - member-unreachable (urgent; broken if TLS fails for all): A member runs, but connections to it or from it fail,
//     in one direction or both.
//   - member-cut-off (urgent): A voter is connected, but gets no answers from the leader, and sends its clients away.
//   - member-starved, network-slow, link-slow (urgent): A voter or a link has been sick for 5 s.
//   - leader-moved (advice): The cluster has replaced a sick or silent leader in the last hour, and no other finding
//     describes that.
//   - apply-stuck (broken): A member has applied none of its committed entries for 10 s.
//   - member-catching-up (advice): A member waits for a snapshot, receives it or opens it, and nothing is in the way.
//   - transfer-stuck (urgent): No byte of a snapshot has arrived for 10 s, or the leader's check before it takes far
//     too long.
//   - transfer-fails (urgent): Two snapshots for a member have failed in a row.
//   - snapshot-no-room (urgent): A member has refused a snapshot because its disk is too full.
//   - transfer-slow (urgent): A snapshot arrives more slowly than clients write.
//   - snapshot-rate-low (urgent): --max-snapshot-rate keeps a snapshot slower than the writes, or is below 1 MB/s and
//     makes it take more than a minute.
//   - snapshots-repeat (urgent): A member needs another snapshot before it has caught up after the last one.
//   - member-behind, member-not-ready (urgent): A member lacks entries that are older than 10 s, or does not serve
//     after that time.
//   - replica-lags (urgent): A replica does not keep up with the leader.
//   - timeouts-too-short (advice or urgent): The election timeout of a voter is less than ten round trips to another
//     one. It is urgent below four, also for a replica.
//   - leader-not-preferred (advice): A voter with a higher priority has worked for 12 minutes and is not sick, or the
//     leader's release has no priorities.
//   - even-voters (advice): One more voter would tolerate one more failure.
//   - disk-hangs (broken): A write does not finish.
//   - disk-slow (urgent): A voter's WAL has been much slower than the others for 5 s, or at least five fsyncs of the
//     WAL in the last minute took 100 ms on average, and the latest ones are not fast again.
//   - disk-full, alarm-nospace (broken): The cluster refuses writes that need space.
//   - disk-low (urgent): Less than 256 MiB and a tenth of the disk are free.
//   - quota-near (urgent): The data take 80 % of the quota.
//   - prefix-quota (urgent): A prefix has used 80 % of its keys or bytes.
//   - quotas-exceed-store (advice): The quotas of prefixes permit more than half of --quota-backend-bytes.
//   - disk-below-quota (advice): The disk would be full before the quota is reached.
//   - history-grows (advice or urgent): Nobody compacts, and at the rate of the last hour the quota is reached within
//     90 days. It is urgent within a day, after ten minutes of growth or above half of the quota.
//   - compaction-waits (advice): A compaction has waited for a minute for one reason, which the member names.
//   - data-damaged, data-differ, alarm-corrupt (broken): Data are wrong, and no majority repairs them.
//   - member-repairs (urgent): A member replaces its wrong data.
//   - member-returned (advice): A member has returned with a new id after damage, and still has its old files.
//   - backup-fails (urgent): The last attempt has failed, or the newest backup is more than two intervals and ten
//     minutes old.
//   - backup-setting (urgent): A setting for backups misses its purpose.
//   - archive-not-restorable (urgent): The check of a voter has failed, is old or is missing, and no finding below
//     has the reason.
//   - archive-fails (urgent): A member cannot write to the archive.
//   - archive-behind (urgent): The archive lacks the writes of more than a minute and two intervals.
//   - archive-differs (urgent): A voter has no --backup-url, another one, or other recipients.
//   - archive-shared (urgent): The archive also has the newest state of another cluster.
//   - archive-fork (urgent): Another side of the cluster has written to the archive.
//   - archive-gap (advice): A member has found a gap in the archive within the last day.
//   - archive-grows (advice): The leader cannot merge or delete objects.
//   - archive-on-data-disk (advice): The archive is in the file system of a member's data.
//   - archive-may-begin-empty (advice): The archive has data, and a voter has --backup-restore without
//     --backup-restore-required.
//   - archive-few-founders (advice): A member has --backup-restore, but would found the cluster with fewer voters
//     than it has.
//   - no-backup (advice): No member has an archive or saves backups, and no client has saved a snapshot within two
//     days.
//   - backup-on-data-disk (advice): All backups are in the file systems of the data.
//   - peer-address (urgent): A stored peer URL differs from the advertised one, and fails or is only local.
//   - client-address (advice): A member of a cluster in a network advertises only local client URLs.
//   - founding-flags, force-new-cluster (advice): With their flags and empty disks, a minority would found a second
//     cluster.
//   - mixed-releases (advice): Members differ in their release or their highest format level.
//   - format-level-held (advice): --max-format-level keeps the cluster below the level of a member's release.
//   - clocks-differ (advice): Two clocks differ by more than a second.
//   - certificate-expires (advice within 30 days, urgent within 7, then broken): A certificate of a member or of an
//     authority expires.
//   - credentials-expire (advice, urgent): Credentials that a client has used expire within 30 days, and within a
//     quarter of their lifetime.
//   - credentials-refused (advice): A member has refused credentials of a user within the last 25 hours, and the
//     user has not connected with new ones since.
//   - secrets-differ (urgent): The members have different secret files.
//   - old-secret, secret-without-authentication (advice): A change of the secret, or the move to one, is not
//     finished.
//   - tls-fails, tls-files-invalid (urgent): A member would not return from a restart, because of its present
//     certificates.
//   - clients-pass-as-members (advice, urgent with authentication): The peer port accepts the certificates of
//     clients.
//   - peer-port-open (advice): Other machines can reach a peer listener that demands no certificate.
//   - peers-without-tls (advice): A member has a stored https peer URL, and another one has fallen back to a plain
//     connection to it.
//   - passwords-without-tls (advice): Authentication is on, and other machines can reach a client listener without
//     TLS.
//   - slow-watchers (advice): Watchers have been behind for 10 s.
//   - client-limited (advice): A client has reached a limit for its calls, its rate, its leases or the work of a
//     transaction in the last minute.
//   - clients-ahead (urgent while such watchers are open, then advice for ten minutes): A client uses a revision more
//     than 10,000 ahead of the cluster. Restart it if it came from another cluster. If old data were put back, undo
//     the restore.
//
// For a stopped member, the checks are data-damaged, data-differ, wal-damaged, wal-missing, member-removed,
// never-served, held-back (it does not vote) and etcd-directory.
//
// # Restarts
//
// A member may not be restarted if writes would then stop, or wait for something slow. If they wait already, the sick
// voters that the quorum can spare may be restarted.
package doctor

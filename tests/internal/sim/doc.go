// Package sim runs whole clusters in one process, in virtual time, on a disk and a network that
// fail. It checks what the members tell their clients. The promises of the product rest on these
// checks.
//
// # Parts
//
//   - A run ([Run]) is one seed. It consists of a shape (number of members, speed of clocks and
//     disks, sizes), a [Plan] of faults, and a workload. It must run in a bubble of
//     testing/synctest.
//   - A member is a server.Node, over several lives. Its WAL is on a simfs.Mem. Its data file is on
//     the operating system's files, because bbolt needs them. After a crash, the next life starts
//     with a copy of the data directory at that moment. Its WAL is what a power failure
//     (simfs.Mem.Crash) or a killed process (Kill) leaves.
//   - The network replaces package peer through server.Config.NewTransport. It encodes and decodes
//     each message like the product. It loses, duplicates, delays and reorders messages. Only
//     forwarded proposals are never duplicated: the product's streams deliver once, and Raft would
//     append a duplicate as a second entry. The machine of a process that has ended refuses
//     connections, and so does a firewall (refusals.go). A machine without power is silent.
//   - Time is virtual and the same for all. In every second run, the members' clocks have different
//     rates. A member's ticks and leases follow its own clock (server.Config.Clock).
//   - A [Fault] is drawn before the run, so a plan can be printed, shortened (shrink) and repeated.
//     One more fault follows after the plan: the leader loses power while writes through the other
//     members are in progress (outage). A paused member blocks where it sends (endpoint.Send), so
//     its drive loop stands still, and with it everything that waits for the loop. Requests of
//     clients and their responses wait until the pause is over.
//   - An ailment is a fault that makes one member or one link sick: a slow disk, a starved process,
//     a lossy network or link, or a link that is down in one or both directions. A plan has up to
//     two on top of its other faults. Half of them affect the leader.
//   - Clients put, get and delete registers, read ranges at new and old revisions, and run
//     transactions over several keys. Lease users grant, renew, query and revoke leases, and attach
//     keys to them. Watchers watch from any revision, on one member after another, some with
//     several watches on a stream. The compactor compacts the history and compares the checksums of
//     members. Their data files are defragmented meanwhile.
//   - One client puts keys with a TTL, and replaces or deletes some of them in time (ttlUser).
//     Another one puts crowds of keys that one entry expires, each at its own revision.
//   - One client fills a prefix that has a quota, and creates and deletes quotas for the keys of others (tenant).
//   - Some writes have an id or an idempotency key. They are sent to several members, and copies of them arrive late
//     (client.repeat). In every third run, the table of outcomes has room for only a few.
//   - Users log in with new and old passwords, and read, write and watch a few secrets, whether they
//     may or not. An administrator changes their permissions and passwords (userAdmin). All other
//     clients act as members, who may do everything.
//   - In every second run, an administrator replaces members one after another, also the founders, and
//     those that have lost their files. It changes peer URLs, and starts removed members again with
//     their old files (memberAdmin). New members suffer faults while they join.
//   - Every fifth run has a replica, which all clients use like a voter. In another fifth, the voters have priorities.
//   - Two runs in seven scale the limits of bulk work down to kilobytes, and keep snapshots open (scaled.go).
//   - Contenders compete for a few locks, and candidates for an election, through the lock service
//     of each member. They wait, try, share, and give up. They lose their connection or lease, and
//     release locks late or twice. They continue to write after they have lost the lock. Some
//     freeze while their connection exists, or give up a call that succeeds. Some acquire locks
//     with transactions, like package concurrency of the client. Observers follow the election. The
//     lockBook records all requests and answers. Members close some connections. A client learns of the end of a
//     stream only after a delay, and may then follow its key at another member (locks_ends.go).
//
// # What is checked
//
//   - Each watch by itself: revisions are complete, in order, without repetition, and not newer
//     than the response header. No event follows a progress notification that covers it. A
//     compaction cancels a watch only if the watch needs a compacted revision. At the end the
//     events are compared with the ledger.
//   - The ledger contains the events that four watchers received from the first revision on. They
//     must agree. Each event must follow from the state before: create revision, version, lease.
//   - Each answer against the ledger (opChecker). An acknowledged write is at its revision, and
//     nowhere else. Reads, also stale ones, return what existed. Conditions of transactions were
//     evaluated correctly. Revisions follow real time. A refused request changed nothing. After
//     other errors the outcome is unknown. When all faults have been over for a while, each request
//     must be answered.
//   - Writes that are in progress through other members when the leader is lost. Each takes effect
//     once, and is answered when there is a new leader (loseLeader).
//   - The last compaction of each member ends, although nobody waits for it (checkCompactions).
//   - The registers once more, with porcupine and a specification that shares no code with the
//     other checks (registersModel). Revisions fix the order of the requests, so porcupine needs few
//     steps for either verdict (opChecker.linearize).
//   - Leases. No lease ends early, or is reported as ended or nearly ended, before its TTL since
//     the last renewal is over. It ends at most leaseSlack after an undisturbed TTL. After a revoke
//     was acknowledged, no renewal succeeds. A lease that survives the loss of the leader, without
//     another fault, keeps the age that the log has recorded (latestEnd). The different rates of
//     clocks are taken into account (shape.shortest, shape.longest). A key is deleted with the
//     lease to which it was last attached, together with all other keys of that lease. The
//     event says whether the lease has expired. The lease of a put with a TTL ends with its key.
//   - Times. Each member dates a put between a second before its call and its answer, and finds its
//     revision by these times (checkTime).
//   - Quotas. No put exceeds a limit. The usage that members report equals a recount of the ledger, also after a restore.
//   - Locks and elections against the ledger (lockChecker). A client that was told that it holds a
//     lock held it at the revision of the answer. An owner key exists only if a client asked for
//     it. It is deleted only by its owner, or when its lease may have ended, and never because a
//     member has ended a stream or a connection. A client that gives up leaves no owner key,
//     and does not delete one that another call holds. Waiters are notified in
//     time (notifyWithin). Lists, leaders and proclaimed values are those of their revision.
//     Observers receive each change of the leader once and in order.
//   - The resource that an exclusive lock protects. It accepts no fencing token after a larger one,
//     and refuses no holder.
//   - The locks once more, with porcupine and a specification that does not use the ledger
//     (lockModel). Both uses of porcupine have a limit of steps, and none of time. A run that
//     exceeds it has failed (Result.Linearize).
//   - What users have seen and done, against the times and revisions at which their permissions and
//     passwords were changed (userAdmin.check).
//   - Checksums of all members at the same revision, and all keys of all members at the end. A
//     member may refuse a checksum only while it compacts the history or installs a snapshot.
//   - Members. A member never ends by itself while its disk works, and always starts again. All
//     members serve within the time recovery after the last fault.
//   - A member whose WAL was damaged refuses to start and names the place, or has lost nothing (flip).
//     A bit was inverted, or a write that the disk had acknowledged is missing or at another place.
//   - A member whose data file is damaged, while it runs or while it is down (damage). The harm aims at bytes in use: a
//     bit is inverted, a sector is zeroed or has its earlier content, or the file is cut or old. All clients go on
//     using the member, under all checks above, and one asks for the harmed row (probe). The checks of integrity have
//     their default settings. After up to 10 s the whole file is read, as by the daily scrub. The member must then
//     be repaired, also if another one is damaged or down. It may refuse to start only if more than a value has changed.
//   - A member that has lost its files ends by itself after each start, and explains why (wipe).
//   - In every second run, a new cluster from a snapshot of this one (cluster.restore). It has all keys,
//     uses no revision again, and tells old watchers that their history is compacted. The snapshot is then
//     restored once more, while a member keeps the data of the first time. That member takes no part.
//   - In the other runs, a cluster whose members find each other by --join (cluster.form). There is one
//     cluster, and it keeps what it has acknowledged.
//   - After the faults, an added member gets a vote. A removed member ends by itself, also if it is
//     started again.
//
// # Drills
//
// A careless operator can make two histories out of one, which the ledger cannot describe. So each seed also has a
// [Drill]: a cluster of its own, with one writer for each member, and one of the mistakes. The network knows
// machines and addresses, so members of different clusters meet on it. A drill checks:
//
//   - Sides that reach each other never serve as two clusters. If both have served while they were apart, they raise
//     the alarm (checkSides).
//   - No member of a healthy majority stops or is quarantined, and nobody is told that it was removed (drill.check).
//   - A copy that has met its original neither serves nor sends a message of Raft (drill.keepCopiesOut).
//   - Each acknowledged write is on some disk in the end (checkCopies).
//
// A second drill, [Failover], has one fault at a time. A killed leader costs one election and a short pause, but
// the election timeout while a member holds the format level. A planned stop costs no more. A firewall between the
// leader and a minority causes no election, but at most one handover. A living leader behind a firewall contradicts
// nothing that its successor does with leases. A minority that still follows it answers no linearizable read with old
// data. With five voters, that minority includes a follower, whose question must not count as proof of leadership.
//
// A third drill, [CatchUp], lets one member at a time miss writes. It must get entries from disk and no snapshot, also
// after a restart of all others or a change of the leader. If the entries outgrow the data, if the disks fill up, or if
// a held segment is damaged or hangs, one snapshot must be enough. No segment stays held without need.
//
// A fourth drill, [Archiving], has a bucket that fails, stalls and loses answers and objects, a leader that is cut off,
// and clocks that jump. After the loss of all members, each restore must have a state that the cluster had in the
// second before its time. The newest one lacks nothing that is two seconds old. Gaps and refusals need a reason.
//
// In a fifth drill, [Careless], the operator unmounts, empties, shares and half copies the archive, changes keys and URLs,
// and starts staging with the same flags. If the verdict is good two of its periods later, a plain restore must give the
// cluster's state. Then all voters are lost. They must not return with less than a founder or a replica can see, and
// they must return after a good verdict. The operator also builds a new cluster on one machine while the old one is
// down. Both must then serve, the old one with the alarm SPLIT.
//
// In a sixth drill, [Latecomers], all voters are lost once or twice, and new machines restore themselves, some with wrong
// clocks. Then old disks return, which may be ahead of the archive. Each member has a client that writes and takes locks.
//
//   - If the old cluster can reach its successor, or the archive shows that it has taken its addresses, no revision or
//     fencing token falls, and no lock is granted twice (latecomers.use). A majority of the successor keeps serving.
//   - If a partition or an archive that hangs has hidden the successor at the start, the old cluster serves, and raises
//     the alarm afterwards. The archive delays the start by at most archiveDelay.
//   - Staging stops no restart of production. It has other addresses, or has begun while production served.
//   - If the old cluster has taken no write, a plain restore gives the newest state of the successor (checkNewest).
//
// A seventh drill, [Sickness], holds one fault under a light load, and checks progress. The seeds
// take sickCases in turn, and every third one has priorities.
//
//   - A slow leader hands over once within 4 s, and does not return while it is slow. If one of its
//     links is down, all members serve again within 4 s, or 4.6 s if one direction works. A silent
//     one costs writes at most 450 ms and a quick election. The limits follow the slowest clock.
//   - A sick follower, one slow link and a pause of all members change no leader.
//   - A member that is cut off has the state in which it refuses clients within 5 s, and loses it
//     after the cure. A slow one does not have it. Package server/rpc tests the refusals themselves.
//   - A slow leader stays and reports why: with --keep-slow-leader, if each majority needs it, and
//     after two moves that have not helped.
//   - The reports name the sick member or link, nothing else, and the move. After the cure they
//     name nobody, and the voter of the highest priority leads again.
//
// An eighth drill, [Innocent], is the counterpart of the careless operators. Its operator draws only operations that
// the manual allows, over three generations of production: restore, rebuild, add replicas, replace and move members,
// restart all, run restore drills, and refresh staging. Drills and unrelated clusters take freed addresses and the same
// names. After each step, every member of every cluster serves, none is quarantined, and none has the alarm SPLIT.
// In the
// end, each archive can be restored without a choice. The operator keeps these limits:
//
//   - An address is freed when no running cluster lists it in its members or settings. Only a namesake takes the
//     address of a lost member earlier. It must stop nobody, and raise the alarm until that member is removed.
//   - After a refresh from another generation of production, the operator chooses the timeline of staging.
//   - Replaced disks never return, and clusters share no archive.
//   - At most one running cluster has begun at an address of the cluster whose data it has. A second one would look
//     like a restore that was run twice.
//
// In a ninth drill, [Rebuilding], the operator gets through one of the disasters with the commands rebuild and rejoin,
// and also runs them too early, twice, on the wrong machine, on all at once, and while the rebuilt member is down. The
// commands work on a copy of the simulated disk (station). In three disasters, the operator meets data of several
// clusters, and follows only the codes of the refusals (rebuildByRefusals): wiped members have served and taken writes,
// a snapshot of staging lies among the sources, or the rebuilt member loses its disk. The checks compare keys, and no
// positions.
//
//   - Without an explicit choice, a rebuild has each acknowledged write of its sources and of the members that it can
//     ask (checkRebuilt), and a rejoin sets none aside that the cluster lacks.
//   - Each slip gets the refusal that is meant for it, and no command changes or deletes the old data file.
//   - No command leads to a cluster that has begun empty, or to the data of staging. No revision is used again.
//   - The steps that the refusals name end in a rebuild, and a refusal lists a source with the data of production.
//   - In the end, all machines form one cluster in their old roles, and its archive needs no choice. A write is
//     missing only if the disaster has left no copy, or if the operator has given it up (checkEnd).
//
// In a tenth drill, [Sessions], programs keep running while their cluster is lost and restored in one of
// sessionStories. They take locks with transactions and through the lock service, claim a job, and fence their writes.
// They open a new session only when a renewal reports the end of the old one. Other leases cover each kind of TTL and
// key (fixtures).
//
//   - Before the programs reach it, each initial member has exactly the state that a model derives from the source
//     (stage.ended). After --keep-leases, it has the source.
//   - If the sessions have ended, no old fence passes, tokens rise, and no two holders overlap. Each program gets its
//     lock again, the leases that nobody knows expire, and the hashes of the members agree.
//   - The revision keeps the digits of its clock, also if the time steps back between the command and the start.
//   - The term never falls under one cluster id.
//
// In an eleventh drill, [Orders], the operator recovers with the setting --rebuild. The order comes from a dry run on
// any machine. It reaches all members or only some, or they get two different ones. They restart in any order, while
// they crash, lose power in the middle of a rebuild or rejoin, and are partitioned. The members replace their own
// files, so these are on a volume. The operator then forgets the order through the events in afterOrder: restarts, lost
// disks, a second disaster, and an order of another cluster.
//
//   - No member with an order runs in a cluster that the order replaces, or in one that nobody has asked for
//     (checkOrigin). So a spent order takes no cluster back.
//   - Without an explicit choice, the result has each acknowledged write of its sources and of the waiting voters.
//   - When all members have the same order, the cluster returns. If the named member keeps waiting, a dry run must
//     print a better order (awaitResult). A member may need the command rejoin only for a reason (rejoinBeside).
//   - After the recovery and after each event, the cluster passes checkEnd.
//
// In a twelfth drill, [Wiped], the members have one of backupKinds, and go through up to three rebuilds: after the
// loss of most disks, back to a snapshot, or behind a partition, where the operator abandons the result. Then they lose
// all disks. Wiped members restart automatically, also while the bucket is unreachable, behind a snapshot or emptied,
// and if only one machine still has its snapshots. The checks compare the acknowledged writes with the keys in each
// snapshot and on each timeline of the archive (backedUpKeys).
//
//   - No cluster begins empty, in any order of starts. With etcd's flags, a majority without settings for backups does,
//     and the member with the backups must not join it.
//   - Without a person's choice, neither a rebuild nor an automatic restore loses a write that one of its sources has.
//     Each rebuilt cluster reaches the archive before the next loss, because an automatic restore ignores the snapshots
//     of other clusters than the one that it restores.
//
// In a thirteenth drill, [Cloned], older copies of disks start at new addresses while their originals are down, beside
// members that have missed writes. In some seeds the clones have taken over before, so the originals are the older
// copies. No member serves without an acknowledged write, unless the operator overrules a clone.
//
// In these two drills, the wall clock of each machine may be ahead or behind by up to several years (drawClock). In
// every third seed, that also holds for [Innocent], [Rebuilding] and [Orders]. A revision may then be used again, and
// rejoin may need --force for writes that the operator has given up.
//
// TestWrongGuesses holds faults against which a move hardly helps, for 15 minutes each. The leader
// may change twice, and never without a fault.
//
// [Rare] counts the combinations that these checks depend on.
//
// # What a seed determines
//
// A seed determines the shape, the plan, the requests and pauses of each client, what each link
// does to its messages, and what a power failure leaves on disk. Each of these has its own source
// of randomness. A seed does not determine the order of goroutines that become ready at the same
// instant, Raft's election timeouts, and the choices of select. So a failed seed fails again in
// most runs, but not in all. It does so more often with GOMAXPROCS=1, which TestSeeds uses. Real
// time has no influence.
//
// # Many seeds
//
// TestSeeds runs each seed in a process of its own: the test program with GOMAXPROCS=1. The members
// of a process hand over to each other all the time. With more than one P, the runtime would often
// wake a thread for nothing. If a process crashes or hangs, its seed has failed, and its output is
// reported. The first process (series) distributes the seeds and adds up their counts.
//
// Successive seeds take the cases of each drill in turn. 120 seeds cover them all, and such a series fails if one of
// the rare combinations has not occurred. To profile a seed, run it in the process of the test:
//
//	go test -c ./internal/sim
//	GOMAXPROCS=1 ./sim.test -test.run '^TestSeeds$' -test.cpuprofile cpu.out -sim.seed 7 -sim.in "$(mktemp -d)"
//
// # Limits
//
// Virtual time stands still while a goroutine waits for a sync.Mutex. So no goroutine may sleep
// while it holds one. For this reason the locks of package wal are channels.
//
// Only fsyncs and removals of WAL files are slow. A commit of the data file takes time before and
// after it, never in the middle. During a pause a member's timers continue, so a request may time
// out. Its ticks do not continue. So a starved member notices only pauses of several ticks, and
// shorter ones look like a slow network. A one-way link loses all messages in one direction. A link
// on which only one member can connect is left to tests/whole, which uses these checks through a [Record].
//
// The data file never loses what bbolt has flushed. It contains a part of a commit only if it was
// copied during the commit. It is never damaged during a commit. A WAL cannot notice that its
// last write was lost, so that is not simulated. At most one member at a time is without its files, is being
// removed, or has damage that can keep it from starting (member.become). Beside a damaged member, others get only
// damaged values, and only in runs that keep the whole log. A member that cannot start does not rejoin automatically
// (server.Config.KeepDamagedMember): an operator deletes its files (discard).
//
// An owner key whose write had an unknown outcome may exist until its lease ends. The short limit
// for notifying waiters applies only after the last fault (faultFree), because faults follow each
// other too closely.
//
// # The page of a failure
//
// A failed run writes a page (Result.WritePage) for a reader who was not there. It shows the
// violations, the state and the faults of each member over time, the operations of clients near the
// first violation, and the timeline. It is one file without scripts. If porcupine finds that the
// registers are not linearizable, its own page is written beside it.
//
// # More workloads
//
// A new workload is a part of the type workload. It consists of a loop that ends with cluster.stop
// and gets its nodes from cluster.pick, and of a check that workload.verify calls.
// cluster.pickLocks returns a member with its lock service. A new kind of fault is a case in
// cluster.begin and cluster.end, and a name in drawFault or drawAilments.
//
// # Goroutines and locks
//
// The caller of Run plays the faults. Only this goroutine and memberAdmin start and stop members, in
// turns (member.turn). All other goroutines are counted in cluster.wg and have ended when Run returns.
//
// member.mu guards the current life of a member, and is never held while a node opens or closes.
// cluster.mu guards the list of members, violations and counts, and network.mu the network. ledger.mu, history.mu,
// timeline.mu and lockBook.mu guard their lists. A goroutine that holds member.mu may take one of
// the others. No two others are held together.
package sim

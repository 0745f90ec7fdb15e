// Package raftnode runs the Raft consensus loop of one member: leader election and log replication.
//
// This package is not a supported API: programs should use client or embed.
//
// The library go.etcd.io/raft, here called raft, implements the Raft algorithm and does no I/O.
// This package connects raft with the WAL, the other members and the state machine.
//
// # Overview
//
// One goroutine, the drive loop ([Node.Run]), does all the work in turns:
//
//  1. It takes everything that has arrived since the last turn: messages of other members,
//     proposals, reads, a tick, and the progress of the apply loop.
//  2. It passes this input to raft.
//  3. It does what raft asks for: write entries to the WAL, send messages, and hand committed
//     entries to the apply loop.
//
// The apply loop belongs to package server. It carries out committed entries on the state machine.
//
// # Who calls what
//
// Package server creates a [Node] from a [Start], the stored state of the member, and runs it. Any
// goroutine may call the methods of Node. Only ApplyConf, Compact, CompactWithin, FreeHeld,
// FreeHeldForDown and Progress wait for the drive loop.
//
// Package peer passes received messages to [Node.Step], and sends the messages that it gets from
// Config.Send.
//
// The apply loop receives a [Batch] from [Node.Committed]: committed entries, or a snapshot to
// install. It answers each batch with [Node.Applied].
//
// # One turn
//
// No timer fills a batch. While the drive loop waits for the disk, input collects in the inbox. The
// next turn takes all of it, but not more than maxBatchBytes of proposals. So the batches grow with
// the load.
//
// A turn passes the messages to raft before the tick. So after a slow write, a follower processes
// the messages of its leader before it might start an election. Several ticks during one turn count
// as one, as with time.Ticker. So a pause of the process does not look like a silent leader.
//
// # What is sent before the WAL is written
//
// A member must not acknowledge an entry or a vote before it is durable. Other messages need not
// wait for the disk. raft separates the two kinds in its mode AsyncStorageWrites. So it runs in
// this mode, although the drive loop itself writes the WAL and waits for the disk. In this mode,
// raft also hands out only committed entries that are in this member's own WAL.
//
// raft describes its requests in a value of type Ready. The drive loop carries out each Ready in
// this order:
//
//  1. Publish a change of the leader or term ([Node.Status], Config.OnLeader).
//  2. Send the messages that promise nothing about this member's disk: MsgApp, MsgHeartbeat,
//     MsgHeartbeatResp, MsgSnap, MsgReadIndex, MsgReadIndexResp, and forwarded MsgProp.
//  3. Answer reads, and hand committed entries to the apply loop. An earlier Ready has stored these
//     entries.
//  4. Write new entries, the term and the vote to the WAL, with one flush.
//  5. Send all other messages, mainly MsgAppResp and MsgVoteResp. Then tell raft that the write is
//     durable. In a cluster with a single voter, this commits the entries.
//
// There are three special cases:
//
//   - A new commit index alone causes no write. The next write includes it. A crash may lose it,
//     but the member learns it again from the leader, or by its own election.
//   - MsgVote waits for step 5, although raft would allow to send it earlier. It contains the term
//     and the last entry of the candidate. If a crash lost both, the candidate could start another
//     election in the same term with a shorter log. It could then win with the votes for the longer
//     log.
//   - Some MsgAppResp repeat an earlier acknowledgement, and only answer a new commit index. They
//     wait for the next tick (quiet.go).
//
// # Failure
//
// The first error of the WAL, such as a failed flush or a full disk, ends Run with that error. The
// loop does not retry. After a failed flush, the kernel may have dropped the data, so a second
// flush proves nothing. Step 5 does not happen, so nobody received an acknowledgement that depends
// on the write.
//
// # A slow apply loop
//
// Entries count as applied when the apply loop has called [Node.Applied]. Changes of members are
// safe only because of this rule: while a committed change is not applied, raft starts no election
// and accepts no second change.
//
// A slow apply loop must not fill the memory. These settings bound the entries that are not
// applied:
//
//   - MaxApplyingBytes limits the entries that the apply loop has received and not applied.
//   - MaxUnapplied limits the number of committed entries. Above it, the member keeps proposals in
//     its queue.
//   - MaxLagBytes limits the size of a follower's committed entries. Above it, the follower ignores
//     new entries. The leader sends them again later, or a snapshot.
//
// Applied wakes the drive loop only if something waits for this progress. Otherwise the next turn
// notices it.
//
// # Proposals
//
// A follower forwards its proposals to the leader. Raft's own forwarding is switched off, because
// it does not bind proposals to a term.
//
// Each proposal is bound to the term in which its member appended or forwarded it
// ([Proposal.Term]). Forwarded proposals carry this term, and a member in another term drops them.
// So only a leader of that term can append the proposal.
//
// This is how a caller finds out whether its proposal was lost with a leader. The terms of
// committed entries never decrease. If the caller has applied an entry of a newer term, but not the
// proposal, the proposal will never be applied. The caller may then propose the same data again,
// and it is still applied only once. The Node does not do this itself, since only the caller
// recognizes its entries.
//
// In two cases the caller cannot find out:
//
//   - A snapshot was installed after the proposal was made. It may contain the effect of the
//     proposal.
//   - The proposal was lost on the way to a leader that remains the leader, or the leader's queue
//     was full. Then no entry of a newer term follows.
//
// raft refuses proposals while no leader is known, while the leadership is being transferred, and
// while too many entries are uncommitted. The Node then keeps them at the head of its queue, not
// bound to a term, and tries again later. [Node.Withdraw] removes a proposal from the queue when
// its caller has given up.
//
// A proposal that is not urgent can be marked as such ([Proposal.Later]). It does not wake the
// drive loop. The leader appends it together with the next urgent proposal, or at the next tick.
//
// A leader can keep some proposals from the log for a while, and append others meanwhile
// (Config.Defer). They are bound to its term.
//
// # A leader that is gone
//
// A follower refuses to vote for an election timeout after a message of its leader. [Node.ReportGone]
// ends that wait: the follower forgets the leader, and a vacancy begins. The caller then lets the voters
// take turns with [Node.CampaignIfVacant]. A pre-vote needs a majority without a leader, so a wrong
// report at a minority changes no term. The vacancy ends with a message of a leader, with a new term, or
// after half an election timeout. The timer of the ordinary election runs on meanwhile.
//
// Turns overlap if the disk or the network is slow. Two candidates could then grant each other's
// pre-votes, and split the real vote. So during a vacancy a member supports only the best candidate
// that it knows, including itself: the one with the newest log, and then the lowest id. It drops the
// requests of others, and the pre-votes for itself when it knows a better one. So two remaining voters
// never split their votes. More voters seldom do, and then wait for the election timeout.
//
// A firewall can make a living leader look gone. So a new leader may commit entries a few
// milliseconds after a majority has confirmed the old one. Nothing in this package depends on that time.
//
// # Contact with the leader
//
// [Node.Silence] measures how long a voter has been without a leader that answers. It needs no
// messages of its own. A leader counts the ticks since each voter's last response, and writes that
// age into the field LogTerm of its heartbeats, which raft does not use. So a follower also learns
// that it is not heard. A turn takes at most one
// tick, so the time in which this member was paused or has waited for its disk does not count.
//
// # Reads
//
// A linearizable read must see all writes that were acknowledged before it began. So it asks the
// leader for the commit index, and waits until this index is applied. [Node.ReadIndex] asks for the
// index, and Config.OnRead receives it.
//
// The question to the leader is a MsgReadIndex. All reads of one turn share one question. Its
// answer also serves all earlier reads, since the commit index never decreases. A question or its
// answer may be lost. So the Node asks again after each change of the leader or term, and when
// there is no answer for some ticks.
//
// A question is identified by a counter and by the id of its newest read. Ids must be unique across
// restarts, as those of package pkg/idutil are. So an answer that was meant for the process before
// a restart is ignored.
//
// # Reads in groups of up to three voters
//
// Before raft answers a question, the leader confirms by a round of heartbeats that it still leads.
// A follower's read then takes two round trips. In groups of up to three voters one is enough,
// because the question itself is the confirmation:
//
//  1. The follower sends the question after its reads began. The question contains the follower's
//     term.
//  2. If this is also the leader's term, then both were in this term or an earlier one when the
//     reads began. So neither had acknowledged an entry of a later leader.
//  3. A majority of up to three voters always includes one of the two. So no later leader had
//     committed anything when the reads began.
//  4. So the leader's commit index covers everything that was committed when the reads began. The
//     leader answers with it at once.
//
// For step 4, an entry of the leader's own term must be committed. Before that, a new leader may
// not know everything that was committed.
//
// The question confirms nothing for reads of other members, which may have begun after it was sent.
// raft answers all other questions with a round of heartbeats: those of learners, in larger groups,
// during joint configurations, and of a follower in another term.
//
// # Pins
//
// Each member keeps its last applied entries (CatchUpEntries, CatchUpBytes). Older ones stay only while
// a pin needs them, and then on disk, as held segments of the WAL. The floor is the index up to which
// entries are gone. It only rises.
//
// The leader has a pin for each other member: the entries after those that the member has
// acknowledged, or after the snapshot that it is receiving. The type pins has the rule. A pin ends:
//
//   - When its entries are larger than the data, so that a snapshot costs less. A member that answers
//     may lack at least SnapshotBytes. The entries that are written during a snapshot do not count until
//     the member has caught up, or the next snapshot would end in the same way. Neither do those that
//     a new leader has at its election. All entries count while the member is down, or if Config.Spare
//     is nil.
//   - When its segments exceed the room on the disk (Config.Spare, less DownMargin if the member is
//     down). A member that answers may still lack CatchUpBytes more than others, because a snapshot
//     would not fit on a full disk either.
//   - When the member is down, unless PinWhileDown is set.
//   - With NoCatchUp, at once, unless the member answers and has not caught up since a snapshot.
//   - When its entries cannot be read.
//
// The archive has one more pin (reader.go). It ends at Config.ReaderBytes, or when the disk has no room for it.
//
// Heartbeats contain the oldest pin of the leader, in the field Index, which raft
// ignores. Followers keep the same entries if their disks have room. A new leader assumes that each
// member needs all entries after the floor, until the member answers. So it continues a catch-up.
//
// raft reads its log in the drive loop, and starts a snapshot after any error. So terms come from
// the index of the WAL, which is in memory. Other goroutines read entries ahead of each member that needs
// them (readahead.go). Until they arrive, raft gets no entries and no error. A read that fails or hangs
// raises the floor, and has no other effect.
//
// [Node.Followers] describes how each member catches up.
//
// # Snapshots
//
// A member that needs entries which the leader no longer has gets a snapshot. raft asks
// Config.Snapshot for its position and returns a MsgSnap. The peer layer then sends the current
// data file. The file's position may be newer than the one in MsgSnap, so the peer layer writes the
// file's position into the message.
//
// The newer position is safe. It is never beyond the leader's commit index. After a snapshot, the
// leader continues from any acknowledged index whose next entry is still in its log (see stepLeader
// in raft, at StateSnapshot). A pin keeps these entries.
//
// The receiver stores the file durably before it calls Step with the MsgSnap. The drive loop then
// restarts the WAL at the position of the snapshot, hands the snapshot to the apply loop, and
// acknowledges it. The apply loop opens the file.
//
// # The configuration
//
// The invariant: raft's configuration equals that of the state machine at the same index. The apply
// loop passes each change to both. But raft takes the configuration of a snapshot at once, while older
// changes may still wait for the apply loop. Applied on top of the snapshot, they could demote a voter
// or bring back a removed one, and two disjoint sets of members would both count as a majority. So
// [Node.ApplyConf] ignores changes until the apply loop has reached the snapshot. [Node.CheckConf]
// verifies the invariant.
//
// # The start of a new cluster
//
// All founding members start as if they had received the same snapshot, at index 1 and term 1
// ([Bootstrap]). It contains the founding members. So they agree on the configuration from the
// first message on, and the log needs no entries for it.
//
// A member that joins later starts without a configuration. No log contains entry 1, so the leader
// always sends it a snapshot first, with the configuration.
//
// # Goroutines and locks
//
// The caller runs Run in a goroutine. Run starts one that deletes held segments, and waits for its
// end. It starts another for each read of entries, at most maxSpanReads at once, and does not wait for these.
//
// inbox.mu guards the input of the drive loop, and outbox.mu the batches for the apply loop. Both are
// held only briefly, and never while functions of other packages are called.
//
// The package reads no clock and starts no timer. Time passes only by [Node.Tick], so tests can run
// in virtual time.
package raftnode

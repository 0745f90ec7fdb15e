// Package leader tracks which member leads the cluster, and transfers leadership to another voter: on request, before
// the leader stops, and after a gray failure.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - A [Tracker] lets the parts of a member wait for a change of the leader.
//   - A [Handover] causes such a change, which spares the cluster an election timeout: on request, before the leader
//     stops, and before it is removed.
//   - A [GrayDetector] decides when a running leader should be replaced (grayfailure_*.go).
//
// # Terms of transfers
//
// A leader retires when it chooses a successor and hands over to it. The rank of a voter expresses how much it is
// preferred as the successor. A voter is active if it has answered the leader in the current election timeout.
//
// # Invariants of transfers
//
//   - A chosen successor is a connected, active voter that is not receiving a snapshot. Its rank counts only if it has
//     almost all entries, because the leader accepts no writes while the successor catches up.
//   - MoveLeader first tries to write the remaining time of leases to the log, so that the handover extends none.
//   - Retire, Depose and SaveTTLs return after at most one election timeout, also if they have failed.
//
// # Gray failures
//
// A [GrayDetector] detects gray failures, such as slow voters and faulty links, and moves the
// leadership to a healthier voter. Safety does not depend on it: a wrong guess costs one change of the leader.
//
// # Terms of gray failures
//
//   - An evaluation is one pass of the loop. The interval between two is a tenth of the election timeout, but at least
//     a heartbeat and 100 ms. The times below are those of the defaults, and grow with this interval.
//   - A pulse is a message with the measurements of one voter for another: how long its flushes take, how late its
//     timers are, the state of its links, and its priority.
//   - A delay is measured as its p67, the 67th percentile over the last 3 s. The samples are weighted by time:
//     many quick flushes do not hide stalls, and one stall alone does not count. Packet loss delays only some pulses of
//     a quiet link, so a link uses the 83rd percentile over the last 30 s if that is higher, unless 3 s pass without a
//     delay.
//   - The delay of a link is its round-trip time minus the baseline, which is the shortest one of the last 15 to 30
//     minutes. So a distant site is not slow.
//   - Slow means at least 50 ms, and four times the delay of the others.
//   - A symptom is evidence that a voter or a link is slow or faulty.
//   - A priority is a setting of a voter, and no replicated state.
//   - A move is a change of the leader because of a symptom.
//   - A penalty is a time in which the rule does not choose a voter, unless a disk of the leader hangs.
//
// # Pulses
//
// A pulse is the context of a MsgBeat. Raft ignores such a message from the network.
// The leader and each follower exchange pulses at each evaluation, and followers twice a
// second. Pulses join the frames of Raft, so they cost an idle cluster few system calls. The loop
// sends those that Raft has not taken along, so they never wait for a disk. Each pulse echoes one
// of its receiver. A link is up while both directions are proven: by echoes, or by pulses whose
// sender still gets bytes. So a link that is full of entries is not down.
//
// A voter without recent pulses does not get the leadership, because its answers to Raft take the same way.
//
// # The rule for moves
//
// Elections ignore fitness, since the voter with the longest log may have to win. Afterwards, the
// leader transfers leadership if [view.choose] has had a reason for a second. The reasons are, in this order:
// a hanging disk, a voter that it cannot reach but the candidate can, slowness, and priority.
//
// A silent leader cannot transfer leadership. A follower suspects it after a third of the election timeout
// without a byte, unless the follower itself was paused. The quick election begins only when a
// majority suspects it, so one bad link disturbs nobody.
//
// # No flapping
//
// Slowness and silence are guesses: the load may be the cause, and follow the leadership. So there
// are at most two such moves in 15 minutes. Then the election timeout applies again, and the two
// former leaders do not return for their priority, because nothing could replace them. Dead links
// have two moves of their own.
//
// A voter gets a penalty after a move away from it, a failed transfer to it, or the loss of its
// leadership to a lower priority. The first penalty lasts ten election timeouts. Each further one is twice as long, up
// to 64 times. All voters count moves and penalties, because each may be the next leader. The voter itself could not:
// it may crash whenever it leads. A restart forgets them.
//
// # Candidates
//
// A voter gets the leadership for its priority if it has been connected for ten election timeouts, has caught up,
// reaches as many voters as the leader, is not slow, and has no trouble with its disk or data. A faulty leader also
// transfers leadership to a lower priority. If one voter alone has the lowest priority, it counts as the arbiter, and
// never gets the leadership for its speed. A slow leader stays if all voters are slow, or if every majority needs it.
//
// Before a transfer, the leader stores the remaining time of leases for at most half an election timeout, while
// writes continue. It begins with granted leases, and then takes the keys with a TTL that have aged most. The
// successor counts the others from their last checkpoint, as after a crash.
//
// # Refusing clients
//
// With GrayOptions.RefuseWhenSlow, a follower refuses clients while it, or its link to the leader, has a lasting
// symptom. That of a link must have lasted 3 s. The member must hear all voters, and a majority with the leader must
// have been healthy for a second. Otherwise it serves at once, also if it is only too starved to read their pulses. A
// member that refuses is not fit, so no other one counts on it. The clients may have caused the symptom. So the member
// returns only 5 s after its end, and each return doubles that pause, up to 64 times. About 20 quiet minutes reset it.
//
// # Goroutines and locks
//
// A Tracker and a Handover start no goroutine. Raft's drive loop calls [Tracker.Set], and any goroutine may call their
// other methods. Nothing blocks while the mutex of the Tracker is held. A Handover has no state of its own.
//
// [GrayDetector.Run] has the loop, and a goroutine that transfers leadership. The
// drive loop calls Attach, NoteLeader and Flushes.Add, and the transport calls Receive. exchange.mu,
// history.mu and GrayDetector.mu are never held together, or during a call of GrayOptions.
package leader

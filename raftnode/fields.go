package raftnode

import (
	"bytes"

	"go.etcd.io/raft/v3/raftpb"
)

// This file has the accessors for the facts that members add to Raft's messages. Each fact travels in a field that
// package raft does not use for that type of message, so a release that does not know the fact ignores it.
//
//	message        field     fact
//	MsgHeartbeat   Index     the leader's pin
//	MsgHeartbeat   LogTerm   the ticks since the leader got the receiver's last response
//	MsgReadIndex   LogTerm   the term of the member that asks
//	MsgProp        Context   the mark of proposals with Proposal.Later
//
// Package cluster/splitbrain uses one more field, and has its accessors: Vote carries a listing in MsgPreVote, MsgVote,
// MsgHeartbeat and MsgApp.

// setAnnouncedPin tells a follower to keep the entries after the index need.
func setAnnouncedPin(heartbeat *raftpb.Message, need uint64) { heartbeat.Index = &need }

// announcedPin returns the value of setAnnouncedPin, or 0 if the leader has set none.
func announcedPin(heartbeat *raftpb.Message) uint64 { return heartbeat.GetIndex() }

// setUnheardTicks tells a follower for how many ticks the leader has had no response from it.
func setUnheardTicks(heartbeat *raftpb.Message, ticks int64) { heartbeat.LogTerm = new(uint64(ticks)) }

// unheardTicks returns the value of setUnheardTicks, or 0 if the leader has set none.
func unheardTicks(heartbeat *raftpb.Message) int64 { return max(0, int64(heartbeat.GetLogTerm())) }

// setReaderTerm tells the leader in which term a member asks for the read index.
func setReaderTerm(readIndex *raftpb.Message, term uint64) { readIndex.LogTerm = &term }

// readerTerm returns the value of setReaderTerm, or 0 if the member has set none.
func readerTerm(readIndex *raftpb.Message) uint64 { return readIndex.GetLogTerm() }

// laterMark is the context of a forwarded MsgProp whose entries are for later.
var laterMark = []byte("later")

// setLater tells the leader that all entries of a forwarded MsgProp are for later.
func setLater(proposal *raftpb.Message) { proposal.Context = laterMark }

// isLater reports whether m is a MsgProp that setLater has marked.
func isLater(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgProp && bytes.Equal(m.GetContext(), laterMark)
}

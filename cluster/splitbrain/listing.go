package splitbrain

// This file tells a member that its cluster has given its place to another address. The package comment has the rule
// and its proof.

import (
	"hash/crc32"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/member"
)

// listing says at which address the data of one member have another. The zero value says nothing.
type listing struct {
	changes uint32 // the number of changes of members in those data, which orders listings
	address uint32 // the checksum of the peer URLs
}

func checksum(peerURLs []string) uint32 {
	return crc32.ChecksumIEEE([]byte(strings.Join(peerURLs, ",")))
}

// listingOf returns the listing of a member in our data.
func (det *Detector) listingOf(id uint64) listing {
	urls, changes := det.o.Stored(id)
	if len(urls) == 0 {
		return listing{}
	}
	return listing{uint32(changes), checksum(urls)}
}

// AddListings adds the listing of the receiver to each outgoing message of a candidate or a leader. It uses the field
// Vote, which Raft neither sets nor reads in messages between members. A snapshot needs no listing, because it goes only
// to a member that has answered another message.
func (det *Detector) AddListings(msgs []*raftpb.Message) {
	for _, m := range msgs {
		switch m.GetType() {
		case raftpb.MsgPreVote, raftpb.MsgVote, raftpb.MsgHeartbeat, raftpb.MsgApp:
			l := det.listingOf(m.GetTo())
			m.Vote = new(uint64(l.changes)<<32 | uint64(l.address))
		}
	}
}

// noteListing unseats this member if a received message lists it at a newer address than it knows.
func (det *Detector) noteListing(m *raftpb.Message) {
	told := listing{uint32(m.GetVote() >> 32), uint32(m.GetVote())}
	if told.changes == 0 || det.follows(m) {
		return
	}
	old, known := det.seat.Load(), det.listingOf(m.GetTo())
	if old.listed.changes > known.changes {
		known = old.listed
	}
	if known == (listing{}) || told.changes <= known.changes || told.address == known.address {
		return
	}
	if !det.seat.CompareAndSwap(old, &seat{listed: told}) {
		det.noteListing(m)
		return
	}
	det.o.Logger.Info("the cluster has stored another address for this member, so it checks whether it has been replaced before it votes again",
		zap.Stringer("told-by", member.ID(m.GetFrom())))
	det.unseated.Send()
	det.Wake()
}

// Unseated returns a channel that is closed when this member next loses its seat, or its progress toward one.
func (det *Detector) Unseated() <-chan struct{} { return det.unseated.Next() }

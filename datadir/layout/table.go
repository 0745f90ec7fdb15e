package layout

import (
	"path"
	"strings"
)

// Folder is a kind of directory with files of a member.
type Folder int

// The folders.
const (
	InRoot   Folder = iota // the data directory
	InMember               // member
	InSnap                 // member/snap
	InWAL                  // member/wal, or the directory of --wal-dir
	InNew                  // member.new, which may also have all that member has
)

// Swap is a procedure that gives a data directory a new member. Each is a column of the table.
type Swap int

// The swaps.
const (
	// Restore is coordd snapshot restore and coordd import. It needs empty directories. See datadir.Dir.Restore.
	Restore Swap = iota
	// Rebuild is coordd rebuild and coordd rejoin. It sets files aside by renaming [Member] to a name with [KeptPrefix].
	// The files of a separate WAL directory move to a folder with that name, and its folders stay. See package
	// recovery/rebuild.
	Rebuild
	// AutoRejoin is the automatic rejoin of a member with damaged files. It sets single files aside by adding
	// [DamagedSuffix] to their names. See package datadir.
	AutoRejoin
)

// Fate is what a swap does with a file that it finds.
type Fate int

// The fates. In every case, the new member may create a file with the same name.
const (
	// Unlisted is the result for a file without a row. Restore refuses it, AutoRejoin leaves it, and Rebuild
	// treats it like the folder that has it.
	Unlisted Fate = iota
	// Stays means that the file keeps its path.
	Stays
	// SetAside means that the file is renamed, and kept for the operator.
	SetAside
	// Carried is like SetAside for an empty marker, but the new member gets the marker, too.
	Carried
	// Deleted means that the file is deleted or overwritten.
	Deleted
	// Reused means that the swap creates the new member in [NewMember] without emptying it.
	Reused
	// Refused means that the swap does not begin.
	Refused
)

// number matches the sequence number of a WAL segment, or the Raft index of a snapshot.
var number = strings.Repeat("[0-9a-f]", 16)

// fates has one fate for each [Swap].
type fates [AutoRejoin + 1]Fate

// files is the table. A name is a pattern of [path.Match]. While a file is written, its name may end with .tmp.
var files = []struct {
	in   Folder
	name string
	fates
}{
	// The fates are in the order Restore, Rebuild, AutoRejoin.
	{InRoot, Member, fates{Refused, SetAside, Stays}},
	{InRoot, NewMember, fates{Reused, Deleted, Deleted}},
	{InRoot, OldMember, fates{Refused, Stays, Stays}},
	{InRoot, KeptPrefix + "*", fates{Refused, Stays, Stays}},
	{InRoot, Fixtures, fates{Refused, Stays, Stays}},
	{InRoot, LostFound, fates{Stays, Stays, Stays}},

	{InMember, Snap, fates{Refused, SetAside, Stays}},
	{InMember, WAL, fates{Refused, SetAside, Stays}},
	{InMember, Lock, fates{Refused, SetAside, Stays}},
	{InMember, Pair, fates{Refused, SetAside, SetAside}},
	{InMember, Standing, fates{Refused, SetAside, SetAside}},
	{InMember, Overrule, fates{Refused, SetAside, Stays}},
	{InMember, ChoicePrefix + "*", fates{Refused, SetAside, Stays}},
	{InMember, Inviting, fates{Refused, SetAside, Deleted}},
	{InMember, NeedsSecret, fates{Refused, Carried, Stays}},
	{InMember, Credentials, fates{Refused, SetAside, Stays}},
	{InMember, Runs, fates{Refused, SetAside, Stays}},
	{InMember, Backups, fates{Refused, SetAside, Stays}},
	{InMember, Backups + ".*.part", fates{Refused, SetAside, Stays}},
	{InMember, emptyStart, fates{Refused, SetAside, Stays}},
	{InMember, ArchiveVolume, fates{Refused, SetAside, Stays}},
	{InMember, ArchiveUptime, fates{Refused, SetAside, Stays}},
	{InMember, Forced, fates{Refused, SetAside, Stays}},
	{InMember, Restoring, fates{Refused, SetAside, Stays}},
	{InMember, AutoRejoinStage, fates{Refused, SetAside, Deleted}},
	{InMember, LastAutoRejoin, fates{Refused, SetAside, Deleted}},
	{InMember, CaughtUp, fates{Refused, SetAside, Deleted}},
	{InMember, Seed, fates{Refused, SetAside, Stays}},
	{InMember, FormerReplicas, fates{Refused, SetAside, Stays}},
	{InMember, Rebuilt, fates{Refused, SetAside, Stays}},
	{InMember, Takeover, fates{Refused, SetAside, Stays}},

	{InSnap, Data, fates{Refused, SetAside, SetAside}},
	{InSnap, Data + IndexSuffix, fates{Refused, SetAside, SetAside}},
	{InSnap, Data + NewIndexSuffix, fates{Refused, SetAside, Stays}},
	{InSnap, Data + DefragSuffix, fates{Refused, SetAside, Stays}},
	{InSnap, number + SnapshotSuffix, fates{Refused, SetAside, SetAside}},
	{InSnap, number + SnapshotMetaSuffix, fates{Refused, SetAside, SetAside}},
	{InSnap, FoundingData, fates{Refused, SetAside, Deleted}},
	{InSnap, SeedData, fates{Refused, SetAside, Stays}},
	{InSnap, RestoringData, fates{Refused, SetAside, Stays}},
	{InSnap, RebuiltData, fates{Refused, SetAside, Stays}},
	{InSnap, TakeoverData, fates{Refused, SetAside, Stays}},
	{InSnap, ArchiveSpool, fates{Refused, SetAside, Stays}},
	{InSnap, EtcdFiles, fates{Refused, SetAside, Stays}},
	// Package vfs gives these names to a file that Windows replaces. The lock of the directory removes them.
	{InSnap, Data + ".replaced", fates{Refused, SetAside, Deleted}},
	{InSnap, Data + ".discarded-*", fates{Refused, SetAside, Deleted}},

	{InWAL, number + SegmentSuffix, fates{Refused, SetAside, SetAside}},
	{InWAL, number + HeldSuffix, fates{Refused, SetAside, SetAside}},
	{InWAL, HeldIndex, fates{Refused, SetAside, SetAside}},
	{InWAL, WALLock, fates{Refused, SetAside, Stays}},
	{InWAL, Pair, fates{Deleted, SetAside, SetAside}},
	{InWAL, Founding, fates{Refused, SetAside, SetAside}},
	{InWAL, LastAutoRejoin, fates{Refused, SetAside, Deleted}},
	{InWAL, EtcdFiles, fates{Refused, SetAside, Stays}},
	{InWAL, EtcdFence, fates{Refused, SetAside, Stays}},
	// Only a separate WAL directory has these folders.
	{InWAL, NewMember, fates{Stays, Deleted, Stays}},
	{InWAL, KeptPrefix + "*", fates{Refused, Stays, Stays}},
	{InWAL, LostFound, fates{Stays, Stays, Stays}},

	// An interrupted swap leaves these files. Rebuild first completes a swap that has moved a file.
	{InNew, Member, fates{Reused, Deleted, Deleted}},
	{InNew, Journal, fates{Reused, Deleted, Deleted}},
	{InNew, JournalWALKept, fates{Reused, Deleted, Deleted}},
	{InNew, RecoveredData, fates{Reused, Deleted, Deleted}},
}

// Fate returns what the swap does with a file in a folder.
func (s Swap) Fate(in Folder, name string) Fate {
	for _, f := range files {
		// The patterns are valid.
		if matches, _ := path.Match(f.name, name); matches && f.in == in {
			return f.fates[s]
		}
	}
	return Unlisted
}

// Names returns the names or patterns of the files in a folder that have a fate in the swap.
func (s Swap) Names(in Folder, fate Fate) (names []string) {
	for _, f := range files {
		if f.in == in && f.fates[s] == fate {
			names = append(names, f.name)
		}
	}
	return names
}

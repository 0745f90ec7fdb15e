package pace

import "github.com/coordd/coordd/pkg/vfs"

// Limits are the thresholds of bulk work on the data file. Sizes are in bytes. A member uses [DefaultLimits], and the
// simulation scales most down, so that small stores behave like large ones.
type Limits struct {
	// ManyHeld is the size of the freed pages that readers may keep from being used before a compaction is postponed.
	// Short reads rarely hold so much. The compaction of a smaller store never pauses.
	ManyHeld int64
	// ColdFile is the size from which it matters whether a data file is in the page cache.
	ColdFile int64
	// FreelistFrom is the size of a file from which a sweep writes the freelist for bbolt. bbolt finds the free pages
	// of a smaller file faster than that list is written.
	FreelistFrom int64
	// PastHash is the size of the data up to which each compaction computes a checksum of the rows. That reads the
	// whole file and holds the freed pages, also for each old compaction that a member replays.
	PastHash int64
	// SaveIndex is the default for the size of the live data from which a running member saves its index.
	SaveIndex int64
	// DefragFrom is the size from which a file that is half empty is worth a defragmentation.
	DefragFrom int64
	// UploadHeld is the size of the freed pages that an upload of little data may hold, if the disk has room.
	UploadHeld int64
	// TightRoom is the room for writes below which a member measures its disk often.
	TightRoom int64

	// MaxCopied is about the most that one commit copies to remove rows. The flush of the copies delays those of the
	// WAL. Larger commits do not help a compaction to keep up with the writes.
	MaxCopied int64
	// MaxRemoved is about the most that one commit removes. It reads these rows for the checksum, perhaps from the
	// disk, and a long commit counts as a hanging disk.
	MaxRemoved int64
	// FirstRows is the number of rows that the first commit of a compaction may remove.
	FirstRows int
	// KnownFlushes is the number of usual flushes of the WAL before which a compaction never pauses.
	KnownFlushes int
}

// DefaultLimits returns the limits of a member.
func DefaultLimits() Limits {
	return Limits{
		ManyHeld:     128 << 20,
		ColdFile:     16 << 20,
		FreelistFrom: 8 << 20,
		PastHash:     256 << 20,
		SaveIndex:    64 << 20,
		DefragFrom:   256 << 20,
		UploadHeld:   64 << 20,
		TightRoom:    256 << 20,
		MaxCopied:    4 << 20,
		MaxRemoved:   64 << 20,
		FirstRows:    64,
		KnownFlushes: memory,
	}
}

// Copied returns about the most that a commit may copy to remove rows, if the disk has free bytes.
func (l Limits) Copied(free int64) int64 { return min(l.MaxCopied, Portion(free)) }

// The measures of a nearly full disk, in bytes of free space. They describe the disk, so they are not scaled.
const (
	// AmpleSpace is the least space that is [Ample].
	AmpleSpace = 256 << 20
	// TightWAL is the space below which the WAL is released early.
	TightWAL = AmpleSpace / 4
)

// Margin returns the free space that optional work leaves beside used bytes of data. It is a multiple of the space at
// which a member refuses writes.
func Margin(used int64) int64 { return 4 * vfs.Reserve(used) }

// Portion returns the part of the free space that one commit, one segment of the WAL or one upload may take.
func Portion(free int64) int64 { return free / 16 }

// Space is a grade of free space.
type Space int

const (
	// Ample space restricts nothing.
	Ample Space = iota
	// Tight space is returned to the file system without pauses, also from free pages.
	Tight
	// Reserve is tight space below the [Margin]. No index is saved, and a compaction waits only where going on would
	// take more space.
	Reserve
)

// Grade returns the grade of free bytes on a disk with used bytes of data.
func Grade(free, used int64) Space {
	switch {
	case free < Margin(used):
		return Reserve
	case free < AmpleSpace:
		return Tight
	}
	return Ample
}

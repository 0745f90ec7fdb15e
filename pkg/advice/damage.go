package advice

// The kinds of damage to the files of a member.
const (
	// DataDamaged is a data file with wrong contents.
	DataDamaged Kind = "data-damaged"
	// DataMissing is a data file that is missing or empty, beside a WAL.
	DataMissing Kind = "data-missing"
	// DataTooOld is a data file that ends before its WAL begins.
	DataTooOld Kind = "data-too-old"
	// WALDamaged is a WAL with wrong contents.
	WALDamaged Kind = "wal-damaged"
	// WALMissing is a data file without its WAL.
	WALMissing Kind = "wal-missing"
	// WALTooShort is a WAL that lacks a committed entry. Its advice names the data file, in [Values.File].
	WALTooShort Kind = "wal-too-short"
	// LogIncomplete is a stored Raft log that lacks entries.
	LogIncomplete Kind = "log-incomplete"
	// SnapshotMissing is a state machine that ends before the stored Raft log begins.
	SnapshotMissing Kind = "snapshot-missing"
	// TakeoverDamaged is a damaged or missing file of a takeover from etcd.
	TakeoverDamaged Kind = "takeover-damaged"
	// DamagedAndRemoved is a member with damaged files that its cluster has removed. [Values.File] is its directory.
	DamagedAndRemoved Kind = "damaged-and-removed"
)

const (
	replace      = "remove this member and add it again"
	replaceEmpty = replace + " with an empty data directory"
	byRejoin     = " (coordd rejoin)"
)

func damageRows() []row {
	return []row{
		{
			kind: DataDamaged,
			remedy: says("; keep the file; if other members have the data, " + replace + byRejoin +
				", and otherwise restore it from a snapshot (coordd rebuild, docs/recovery.md)"),
		},
		{
			kind:   DataMissing,
			check:  "; check --data-dir and its disk, restore the file",
			remedy: says(", or " + replaceEmpty + byRejoin),
		},
		{kind: DataTooOld, remedy: says("; " + replaceEmpty + byRejoin)},
		{
			kind: WALDamaged,
			remedy: says("; nothing was changed: check the disk, and keep the files; if other members have the data, " +
				"replace this member (coordd rejoin can remove it and add it again), " +
				"and otherwise restore a backup (coordd rebuild)"),
		},
		{
			kind:   WALMissing,
			check:  "; check --wal-dir and its disk, or restore the WAL",
			remedy: says("; if it is lost and the other members have a quorum, " + replace + byRejoin),
		},
		{
			kind:   WALTooShort,
			check:  "; check the mounts and the disk",
			remedy: func(v Values) string { return ", then " + replaceEmpty + byRejoin + ", or restore data file " + v.File },
		},
		{kind: LogIncomplete, remedy: says("; " + replaceEmpty)},
		{kind: SnapshotMissing, check: "; restore the missing snapshot file", remedy: says(", or " + replaceEmpty)},
		{
			kind:  TakeoverDamaged,
			check: ": check the disk",
			remedy: says("; if the other members serve, " + replace +
				"; otherwise stop them, and run coordd abort-takeover --force on each member"),
		},
		{
			kind: DamagedAndRemoved,
			remedy: func(v Values) string {
				return "; to use " + v.File + " again, run `coordd rejoin` with the settings of this member"
			},
		},
	}
}

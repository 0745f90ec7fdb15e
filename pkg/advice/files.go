package advice

// The kinds of files and directories that cannot be read, although the member's own data may be intact.
const (
	// DirUnreadable is a directory of a member that cannot be listed.
	DirUnreadable Kind = "dir-unreadable"
	// NotOwner is a data directory that this user may not use.
	NotOwner Kind = "not-owner"
	// NotMounted is a path on a volume that the system lists, but has not mounted.
	NotMounted Kind = "not-mounted"
	// WALForeign is a WAL that belongs to another data directory.
	WALForeign Kind = "wal-foreign"
	// StorageTooNew is a data file with the storage version of a later etcd.
	StorageTooNew Kind = "storage-too-new"
	// SurveyFails is a data file whose pages are intact, but lack the layout that the quick check assumes.
	SurveyFails Kind = "survey-fails"
	// SnapshotChecksum is a snapshot file whose checksum is wrong or incomplete.
	SnapshotChecksum Kind = "snapshot-checksum"
	// SnapshotUnreadable is a snapshot file that cannot be opened as a data file.
	SnapshotUnreadable Kind = "snapshot-unreadable"
	// SnapshotCompressed is a snapshot file that [Values.Command] can decompress.
	SnapshotCompressed Kind = "snapshot-compressed"
)

func fileRows() []row {
	return []row{
		{kind: DirUnreadable, remedy: says("; check its disk, and keep its files")},
		{
			kind: NotOwner,
			remedy: says("; run as its owner (see ls -ld); " +
				"if another user, such as root, has run a member there, give the files back with chown -R"),
		},
		{
			kind: NotMounted,
			remedy: says("; files that are there now may be an old copy. If the volume is still in use, mount it. " +
				"If the line is outdated, and the current files are not on that volume, comment the line out"),
		},
		{
			kind:   WALForeign,
			check:  ": use the --wal-dir that was given when this data directory was created, restored or recovered",
			remedy: says("; if you have moved a directory, move all its files"),
		},
		{
			kind:   StorageTooNew,
			remedy: says("; use a newer release, or first return the cluster to etcd 3.7 with etcdctl downgrade"),
		},
		{kind: SurveyFails, remedy: says("; a defragmentation may help")},
		{kind: SnapshotChecksum, remedy: says("; use another one")},
		{kind: SnapshotUnreadable, remedy: says("; use another snapshot")},
		{kind: SnapshotCompressed, remedy: func(v Values) string { return "; decompress it with " + v.Command + " first" }},
	}
}

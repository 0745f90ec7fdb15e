package advice

// The kinds of problems of the continuous archive.
const (
	// ArchiveNeedsLevel is a cluster whose format level is too low for an archive.
	ArchiveNeedsLevel Kind = "archive-needs-level"
	// RestorePointNeeded is a target of a restore that selects no single state. [Values.Choices] has the alternatives.
	RestorePointNeeded Kind = "restore-point-needed"
	// TimelinesDiverged is an archive in which an operator must choose a timeline, with [Values.Command].
	TimelinesDiverged Kind = "timelines-diverged"
)

func archiveRows() []row {
	return []row{
		{kind: ArchiveNeedsLevel, remedy: says(": upgrade all members, and remove --max-format-level")},
		{kind: RestorePointNeeded, remedy: func(v Values) string { return "; " + v.Choices }},
		{
			kind: TimelinesDiverged,
			remedy: func(v Values) string {
				return "; `" + v.Command + "` records which timeline a restore uses, and deletes nothing"
			},
		},
	}
}

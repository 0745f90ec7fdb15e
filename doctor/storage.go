package doctor

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/pace"
)

const (
	nearQuota    = 0.8         // part of the quota from which it is near
	historySight = 90 * day    // how far ahead the growth of the history matters
	oldBackup    = 2 * day     // age from which a snapshot that a client has saved is old
	longWait     = time.Minute // from which the wait of a compaction is reported
)

// disks reports disks that hang.
func (e *exam) disks() {
	for _, m := range e.members {
		if why := m.Report.GetHangingDisk(); why != "" {
			e.add("disk-hangs", Broken, fmt.Sprintf("On %s, %s", m.name, sentence(why)),
				paragraph(e.moved(m), "The member cannot store writes.",
					"It sends its clients to the others if they have a quorum, and serves again automatically when "+
						"the write has finished."),
				Step{"Check the disk on the machine of " + m.name + ":", "dmesg -T | tail -n 50"})
		}
	}
}

// walDir returns the directory of the WAL of m. It begins with a placeholder if it is unknown.
func (m *member) walDir() string {
	return cmp.Or(m.Report.GetSetup().GetWalDir(), path.Join(m.dataDir(), "member", "wal"))
}

// compact returns steps that end with the removal of the history.
func (e *exam) compact(alternative Step) []Step {
	return []Step{
		alternative,
		{"Or remove the history. A revert needs it, so first save it, on another disk:", e.save("before-compaction.db")},
		{"Then compact. Deleted keys free their space only if they were deleted before the compaction:",
			e.compaction()},
	}
}

// compaction returns the command that discards the whole history. It is that of docs/recovery.md.
func (e *exam) compaction() string {
	return e.command("compaction", "--now", "--physical", "--command-timeout", "10m")
}

// awaitWrites returns the steps that follow the compaction of a full store.
func (e *exam) awaitWrites() []Step {
	return []Step{
		{"Wait a few seconds, because writes fail until the alarm NOSPACE has ended. Then check that this prints " +
			"nothing:", e.command("alarm", "list")},
		{Text: "If the alarm stays, delete keys that you do not need, and compact again to free their space."},
	}
}

// compactFirst is like compact, but begins with the removal of the history, as docs/recovery.md does.
func (e *exam) compactFirst(alternative Step) []Step {
	alternative.Text = "Instead of giving up keys or the history: " + alternative.Text
	return slices.Concat([]Step{
		{"Compact the history (docs/recovery.md#out-of-space). Current values stay. That discards all old revisions, " +
			"which a revert needs, so this command first saves them. Run it on another disk than that of the data:",
			e.save("before-compaction.db") + " && " + e.compaction()},
	}, e.awaitWrites(), []Step{alternative})
}

// quota returns the quota of m, or 0 if it has none, or if that is unknown.
func (m *member) quota() int64 { return m.Report.GetSpace().GetQuotaBytes() }

// leastSpace is the free space without which the next writes may stop a member.
const leastSpace = 4 << 20

// crowdedOut reports whether other files have filled the disk of m. It raises no alarm then, so that a majority goes on.
func (m *member) crowdedOut() bool {
	s := m.Report.GetSpace()
	return s.GetDiskBytes() > 0 && s.FreeBytes < leastSpace && m.Report.FullDisk == ""
}

// space reports members that have no space left, or will have none soon.
func (e *exam) space() {
	full := e.those(func(m *member) bool { return m.Report.GetFullDisk() != "" })
	for _, m := range full {
		room := Step{"Make room on that disk, without touching the data directory:",
			"df -h " + keytext.Operands(m.dataDir())}
		e.add("disk-full", Broken, fmt.Sprintf("On %s, %s", m.name, sentence(m.Report.FullDisk))+m.oldFiles(), "The cluster refuses writes that need space. Deletions work while they fit.",
			m.withOldFiles(append(e.compact(room), e.awaitWrites()...)...)...)
	}
	near := e.those(func(m *member) bool {
		return m.quota() > 0 && float64(m.now().GetUsedBytes()) >= nearQuota*float64(m.quota())
	})
	alarmed := slices.ContainsFunc(e.GetAlarms(), func(a *coorddpb.StoredAlarm) bool { return a.Type == "NOSPACE" })
	switch {
	case len(near) > 0:
		quota := near[0].Report.Space.QuotaBytes
		check, severity, means := "quota-near", Urgent, "At the quota, the cluster refuses writes that need space."
		if alarmed {
			check, severity, means = "alarm-nospace", Broken, "The cluster refuses writes that need space. "+
				"The alarm clears automatically below 90 % of the quota."
		} else if slices.ContainsFunc(near, func(m *member) bool { return m.votes() && m.now().UsedBytes >= m.quota() }) {
			severity, means = Broken, "As soon as a voter refuses a write at its quota, the whole cluster refuses "+
				"writes that need space."
		}
		used := near[0].now().UsedBytes
		seen := fmt.Sprintf("The data of %s take %s of the quota of %s.", names(near), size(used), size(quota))
		enough := 2 * max(quota, used)
		roomy := e.those(func(m *member) bool { return nearQuota*float64(m.quota()) > float64(used) })
		if len(roomy) > 0 {
			enough = roomy[0].quota()
			seen += fmt.Sprintf(" The quotas differ: %s has %s.", roomy[0].name, size(enough))
		}
		lower := e.those(func(m *member) bool { return m.Report.GetSpace() == nil || 0 < m.quota() && m.quota() < enough })
		raise := e.restart(lower, fmt.Sprintf("with --quota-backend-bytes %d if you need all the data", enough))
		next := e.compact(raise)
		if severity == Broken {
			next = append(next, e.awaitWrites()...)
		}
		compacts := func(m *member) bool { return m.Report.GetSpace().GetAutoCompaction() }
		if len(roomy) == 0 && !slices.ContainsFunc(e.members, compacts) {
			means += " A likely cause is that --auto-compaction-retention is not set: " +
				"each write keeps the old value until a client compacts the history."
			if severity == Broken { // A compaction needs no restart, so it is the fastest way back to writes.
				next = e.compactFirst(raise)
			}
			next = append(next, e.restart(e.members, "with --auto-compaction-retention 1h, or a longer time that "+
				"your watchers and reverts need, so that the history does not fill the store again"))
		}
		e.add(check, severity, seen, means, next...)
	case alarmed && len(full) == 0:
		e.add("alarm-nospace", Broken, "The alarm NOSPACE is active, but no member that answers lacks space.", "The cluster refuses writes that need space.",
			Step{"The alarm clears automatically within seconds. Otherwise:", e.command("alarm", "disarm")})
	}
	e.freeSpace()
}

// freeSpace reports disks with little free space, unless their members have reported them as full.
func (e *exam) freeSpace() {
	for _, m := range e.members {
		s := m.Report.GetSpace()
		if s.GetDiskBytes() == 0 || m.Report.FullDisk != "" {
			continue
		}
		room := Step{"Make room on that disk, or enlarge it:", "df -h " + keytext.Operands(m.dataDir())}
		switch growth := s.QuotaBytes - s.FileBytes; {
		case m.crowdedOut():
			e.add("disk-full", Broken, fmt.Sprintf("The disk of %s is full: %s are free.", m.name, size(s.FreeBytes))+m.oldFiles(),
				"The next writes may stop the member, so a quorum cannot rely on it.", m.withOldFiles(room)...)
		case s.FreeBytes < min(pace.AmpleSpace, s.DiskBytes/10):
			e.add("disk-low", Urgent, fmt.Sprintf("The disk of %s has only %s free.", m.name, size(s.FreeBytes))+m.oldFiles(),
				"When it is full, the member cannot store writes.", m.withOldFiles(room)...)
		case s.FreeBytes < growth:
			e.add("disk-below-quota", Advice, fmt.Sprintf("The disk of %s has %s free, but the quota lets its data file grow by %s.", m.name, size(s.FreeBytes), size(growth))+m.oldFiles(),
				"The disk will be full before the quota is reached, and alerts about the quota come too late. The smallest quota of a voter counts for all.",
				m.withOldFiles(room, e.restart([]*member{m}, fmt.Sprintf("with --quota-backend-bytes %d if that is impossible", s.FileBytes+s.FreeBytes/2)))...)
		}
	}
}

// history reports data that grow because nobody compacts them.
func (e *exam) history() {
	m := e.leader
	if m == nil || m.before(stuckAfter) == nil || m.Report.GetSpace().GetAutoCompaction() {
		return
	}
	oldest, now := m.Report.Samples[0], m.now()
	observed, growth, room := millis(oldest.AgeMs), now.UsedBytes-oldest.UsedBytes, m.Report.GetSpace().GetQuotaBytes()-now.UsedBytes
	// A client may compact at long intervals, as Kubernetes does.
	compacts := now.CompactedRevision != oldest.CompactedRevision || now.CompactedRevision > 0 && observed < 30*time.Minute
	if compacts || growth <= 0 || room <= 0 || now.Revision == oldest.Revision {
		return
	}
	left := observed.Seconds() * float64(room) / float64(growth)
	if left > historySight.Seconds() {
		return
	}
	severity := Advice
	if left < day.Seconds() && room < now.UsedBytes { // with more room, it is only a forecast, and may be an import that ends
		severity = Urgent
	}
	how := "with --auto-compaction-retention 1h, or a longer time that your watchers and reverts need"
	if left < time.Hour.Seconds() {
		how = "with --auto-compaction-retention 1h, and a --quota-backend-bytes that has room for it: at this rate, an hour takes " +
			size(int64(float64(growth)/observed.Hours())) + ". Or choose a shorter time, if your watchers and reverts allow it"
	}
	e.add("history-grows", severity,
		fmt.Sprintf("Nobody compacts the history, and the data have grown by %s in %s. At this rate they reach the quota in %s.", size(growth), Span(observed), Span(time.Duration(left*float64(time.Second)))),
		"Each write keeps the old value until a compaction. At the quota, the cluster refuses writes that need space.",
		e.compact(e.restart(e.members, how))...)
}

// compactions reports compactions that have waited long.
func (e *exam) compactions() {
	for _, m := range e.members {
		if s := m.Report.GetSpace(); millis(s.GetCompactionWaitMs()) >= longWait {
			e.add("compaction-waits", Advice,
				fmt.Sprintf("A compaction on %s has waited for %s, because %s.", m.name, Span(millis(s.CompactionWaitMs)), s.CompactionWait),
				"The compacted history still takes space and counts towards the quota. "+
					"The compaction continues automatically afterwards.",
				Step{Text: s.CompactionAdvice})
		}
	}
}

// integrity reports wrong data.
func (e *exam) integrity() {
	for _, m := range e.members {
		switch {
		case m.Report.GetRepairing():
			e.add("member-repairs", Urgent, fmt.Sprintf("The data of %s are wrong, and it is replacing them with the "+
				"data of a healthy member.", m.name),
				"It serves no keys meanwhile. The repair is automatic, and needs a quorum with at least one healthy "+
					"member. Such damage suggests a fault of the machine.",
				Step{"Check the memory and the disk of its machine (docs/integrity.md#corrupt-data):", "dmesg -T | tail -n 50"})
		case m.Report.GetDamage() != "":
			next := []Step{
				{Text: "Start the members that are down, if there are any. Otherwise overwrite the damaged keys and " +
					"compact the history, if you know their values (docs/integrity.md#no-member-has-an-intact-copy)."},
				{
					"To keep a copy of its data (the copy does not mark the wrong values):",
					e.saveOwn(first(m.Member.GetClientURLs()), "--force", "damaged-"+m.argument()+".db"),
				},
			}
			next = append(next, e.rebuildSteps("To use the archive or a backup instead")...)
			e.add("data-damaged", Broken, fmt.Sprintf("%s has found damage: %s", m.name, sentence(m.Report.Damage)),
				"No running member can repair it. Its damaged keys fail, and it saves no backups.", next...)
		}
	}
	for _, a := range e.GetAlarms() {
		switch m := e.byID(a.MemberId); {
		case a.Type != "CORRUPT":
		case !a.Compared:
			e.add("alarm-corrupt", Broken, "A client has raised the alarm CORRUPT.", "The cluster refuses writes until a client clears it.",
				Step{"Check that all members have the same hash:", e.command("endpoint", "hashkv", "--cluster")}, Step{"If so:", e.command("alarm", "disarm")})
		case a.MemberId == 0:
			e.dataDiffer()
		case m == nil || m.Report != nil && !m.Report.Repairing && m.Report.Damage == "":
			e.add("member-repairs", Urgent, fmt.Sprintf("The member %x has the alarm CORRUPT, and does not report a repair.", a.MemberId),
				"That is normal for some seconds before and after a repair.", Step{"If it lasts, see docs/integrity.md#corrupt-data. To check again:", e.command("doctor")})
		}
	}
}

// backups reports backups that are missing, old, or would be lost with the data.
func (e *exam) backups() {
	scheduled := e.those(func(m *member) bool { return m.Report.GetBackups().GetIntervalMs() > 0 })
	save := Step{"Save a snapshot now, on another machine:", e.save("backup.db")}
	for _, m := range scheduled {
		b := m.Report.Backups
		// Saving may take longer than a short interval.
		overdue := min(m.since(b.SavedUnixMs), millis(m.Report.UptimeMs)) > 2*millis(b.IntervalMs)+10*time.Minute
		if b.Error == "" && !overdue {
			continue
		}
		seen := m.name + " has saved no backup."
		if b.SavedUnixMs != 0 {
			seen = fmt.Sprintf("The newest backup of %s is %s old.", m.name, Span(m.since(b.SavedUnixMs)))
		}
		advice := "A member saves backups only after it has become ready, so follow the other findings. If it is ready, check whether the disk of its --backup-dir hangs."
		if b.Error != "" {
			seen += " The last attempt has failed: " + sentence(b.Error)
			advice = "Correct that error: usually its --backup-dir lacks space or permissions, or it has no contact with a quorum. The member tries again within ten minutes."
		}
		e.add("backup-fails", Urgent, seen, "If the cluster were lost, all writes since the last backup would be "+
			"lost, too.", Step{Text: advice}, save)
	}
	if len(scheduled) > 0 && !slices.ContainsFunc(scheduled, func(m *member) bool { return !m.Report.Backups.OnDataDisk }) && e.complete() {
		e.add("backup-on-data-disk", Advice, fmt.Sprintf("The backups of %s are in the same file system as the data.", names(scheduled)),
			"A lost disk takes its backups with it, and backups can fill the disk of the data.",
			e.restart(scheduled, "with a --backup-dir on another disk"))
	}
	if age, ok := e.backupAge(); len(scheduled) == 0 && len(e.archiving()) == 0 && e.complete() && (!ok || age > oldBackup) {
		seen := "No member saves backups, and no client has saved a snapshot since the members started."
		if ok {
			seen = fmt.Sprintf("No member saves backups, and the last snapshot that a client has saved is %s old.", Span(age))
		}
		e.add("no-backup", Advice, seen, "Replication does not help against a mistaken deletion or the loss of all disks.",
			save, e.restart(e.members, "with a --backup-url, or a --backup-dir on another disk"))
	}
}

// complete reports whether all members have made a report, so that what none has reported does
// not exist.
func (e *exam) complete() bool {
	return !slices.ContainsFunc(e.members, func(m *member) bool { return m.Report == nil })
}

package doctor

import "slices"

// Check declares one kind of finding.
type Check struct {
	Name string
	// Severities lists the severities that the check's findings can have, the worst first.
	Severities []Severity
	Degrades   Severity // the mildest severity that degrades the cluster; "" means Broken
	// Section is the section of the manual, relative to docs.
	Section string
	// Alerts names the alerts of rules.yml that fire for the same fault, without "Coordd" and separated by spaces.
	Alerts   string
	Hides    string // name of a check whose findings follow from this one, and are left out beside it
	Searched bool   // whether its findings come from a search of the keys, see [Services]
	// Meaning explains the check, in Markdown.
	Meaning string
}

// Checks declares all checks. A new row needs an example in the tests, and a run of make gen for docs/checks.md.
var Checks = []Check{
	// Clusters and endpoints.
	{
		Name:       "different-clusters",
		Severities: of(Broken),
		Section:    "split.md#split-brain",
		Meaning:    "The endpoints belong to different clusters.",
	},
	{
		Name:       "endpoint-fails",
		Severities: of(Urgent, Advice),
		Section:    "commands.md#connection",
		Meaning: "An endpoint has an error that no finding about its member explains, or it leads to a former " +
			"member. It is advice for a proxy with a namespace, which cannot be examined.",
	},
	{
		Name:       "stands-aside",
		Severities: of(Broken),
		Section:    "split.md#a-member-stands-aside",
		Alerts:     "StandsAside NoLeader",
		Meaning: "A member knows of another cluster in the place of its own, and stands aside: " +
			"it quarantines itself, and serves nobody.",
	},
	{
		Name:       "split",
		Severities: of(Broken),
		Section:    "split.md#the-alarm-split",
		Alerts:     "Split",
		Meaning:    "Two clusters serve in the place of one, or the archive shows that a restored cluster has served at the addresses of this one.",
	},
	{
		Name:       "place-contested",
		Severities: of(Urgent),
		Section:    "split.md#split-brain",
		Alerts:     "StandsAside Split",
		Meaning:    "Another cluster claims the place of this one, and they do not both serve.",
	},
	{
		Name:       "member-copied",
		Severities: of(Broken, Urgent, Advice),
		Section:    "split.md#a-cloned-machine",
		Alerts:     "StandsAside",
		Meaning:    "Two processes have the data of one member. It is broken if an endpoint is the clone, and advice for a day after the clone has stopped.",
	},

	// Members and links.
	{
		Name:       "quorum-lost",
		Severities: of(Broken),
		Section:    "recovery.md#lost-quorum",
		Alerts:     "QuorumLost NoLeader MemberWithoutLeader",
		Meaning:    "Too few voters answer.",
	},
	{
		Name:       "rebuild-unfinished",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "recovery.md#rebuild-the-cluster",
		Meaning: "`coordd rebuild` has created the cluster, and some of the expected voters have not joined it yet. " +
			"To stay smaller on purpose, run `coordd member remove --missing`.",
	},
	{
		Name:       "no-leader",
		Severities: of(Broken),
		Section:    "alerts.md#coorddnoleader",
		Alerts:     "QuorumLost NoLeader MemberWithoutLeader DiskHangs",
		Meaning:    "Enough voters run, but none leads.",
	},
	{
		Name:       "member-down",
		Severities: of(Broken, Urgent),
		Degrades:   Urgent,
		Section:    "members.md#replace-a-member",
		Alerts:     "MemberDown MemberWithoutLeader PeerUnreachable StandsAside",
		Meaning:    "Nobody reaches a member. It is broken for a voter.",
	},
	{
		Name:       "member-waits",
		Severities: of(Broken, Urgent),
		Degrades:   Urgent,
		Section:    "recovery.md#a-member-does-not-start",
		Alerts:     "MemberDown MemberWithoutLeader PeerUnreachable",
		Meaning:    "A member runs, but takes no part, and says why: it has a full disk, no data or damaged files, or it waits for the archive. It is broken for a voter.",
	},
	{
		Name:       "member-crashes",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "alerts.md#coorddmembercrashes",
		Alerts:     "MemberCrashes",
		Meaning:    "A member has crashed or was killed three times in a row, each time within an hour of its start. The finding ends after five minutes, or with an orderly restart. Until then, `status` does not rely on this member for the restart of a voter that has not crashed.",
	},
	{
		Name:       "member-never-started",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#add-a-member",
		Alerts:     "MemberDown PeerUnreachable",
		Meaning:    "A member was added, and has never answered.",
	},
	{
		Name:       "member-starting",
		Severities: of(Advice),
		Degrades:   Advice,
		Section:    "monitoring.md#states-of-a-member",
		Meaning:    "A member does not serve yet, or is still connecting in its first 5 s, and no other finding degrades the cluster.",
	},
	{
		Name:       "member-unreachable",
		Severities: of(Broken, Urgent),
		Degrades:   Urgent,
		Section:    "alerts.md#coorddpeerunreachable",
		Alerts:     "PeerUnreachable LinkSick MemberWithoutLeader DiskHangs",
		Meaning:    "A member runs, but connections to it or from it fail. It is broken if TLS fails for all.",
	},
	{
		Name:       "member-cut-off",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "clients.md#a-member-that-is-cut-off",
		Alerts:     "MemberWithoutLeader",
		Meaning:    "A voter is connected, but gets no answers from the leader, and sends its clients away.",
	},
	{
		Name:       "member-starved",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#gray-failures",
		Alerts:     "MemberSick",
		Meaning:    "A voter has lacked CPU time for 5 s.",
	},
	{
		Name:       "network-slow",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#gray-failures",
		Alerts:     "MemberSick LinkSick SlowNetwork",
		Meaning:    "All links of a voter have been slow for 5 s.",
	},
	{
		Name:       "link-slow",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#gray-failures",
		Alerts:     "LinkSick SlowNetwork MemberSick",
		Meaning:    "A link between two voters has been slow for 5 s.",
	},
	{
		Name:       "dns-slow",
		Severities: of(Advice),
		Section:    "troubleshooting.md#slow-dns",
		Meaning:    "A member needs a second or more to look up the name of another member, or `doctor` needs as long for an endpoint.",
	},
	{
		Name:       "leader-moved",
		Severities: of(Advice),
		Section:    "members.md#gray-failures",
		Alerts:     "LeaderMoved",
		Meaning: "The cluster has replaced a slow or unresponsive leader in the last hour, and no other finding " +
			"describes that.",
	},
	{
		Name:       "timeouts-too-short",
		Severities: of(Urgent, Advice),
		Section:    "members.md#two-sites-and-an-arbiter",
		Meaning: "The election timeout of a voter is less than ten round trips to another one. " +
			"It is urgent below four, also for a read replica.",
	},
	{
		Name:       "leader-not-preferred",
		Severities: of(Advice),
		Section:    "members.md#how-priorities-work",
		Meaning: "A voter with a higher priority has worked for 12 minutes and has no gray failure, or the leader's " +
			"release has no priorities.",
	},
	{
		Name:       "even-voters",
		Severities: of(Advice),
		Section:    "members.md#add-a-member",
		Meaning:    "The cluster has an even number of voters. During a replacement, remove the old one. Otherwise one more voter would tolerate one more failure.",
	},

	// Members that are behind.
	{
		Name:       "apply-stuck",
		Severities: of(Broken),
		Section:    "alerts.md#coorddapplylag",
		Alerts:     "ApplyLag DiskHangs DataDiffer",
		Meaning:    "A member has applied none of its committed entries for 10 s.",
	},
	{
		Name:       "member-catching-up",
		Severities: of(Advice),
		Degrades:   Advice,
		Section:    "members.md#catching-up",
		Meaning:    "A member waits for a snapshot, receives it or opens it, and nothing is in the way.",
	},
	{
		Name:       "transfer-stuck",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#catching-up",
		Meaning:    "No byte of a snapshot has arrived for 10 s, or the leader's check before it takes far too long.",
	},
	{
		Name:       "transfer-fails",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#catching-up",
		Meaning:    "Two snapshots for a member have failed in a row.",
	},
	{
		Name:       "transfer-slow",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#catching-up",
		Meaning:    "A snapshot arrives more slowly than clients write.",
	},
	{
		Name:       "snapshot-no-room",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#catching-up",
		Meaning:    "A member has refused a snapshot because its disk is too full.",
	},
	{
		Name:       "snapshot-rate-low",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#limit-the-rate-of-snapshots",
		Meaning:    "`--max-snapshot-rate` keeps a snapshot slower than the writes, or is below 1 MB/s and makes it take more than a minute.",
	},
	{
		Name:       "snapshots-repeat",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#catching-up",
		Meaning:    "A member needs another snapshot before it has caught up after the last one.",
	},
	{
		Name:       "member-behind",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#catching-up",
		Alerts:     "ApplyLag ReplicaLags MemberSick",
		Meaning:    "A member lacks entries that are older than 10 s.",
	},
	{
		Name:       "member-not-ready",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "monitoring.md#states-of-a-member",
		Alerts:     "MemberWithoutLeader DiskHangs",
		Meaning:    "A member has run for 10 s, and does not serve.",
	},
	{
		Name:       "replica-lags",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#when-a-replica-has-trouble",
		Alerts:     "ReplicaLags MemberWithoutLeader",
		Meaning:    "A read replica does not keep up with the leader.",
	},
	{
		Name:       "replica-left-behind",
		Severities: of(Advice),
		Section:    "members.md#after-a-restore-or-recovery",
		Meaning: "A read replica of the cluster from which this one was restored or recovered runs with its old " +
			"data, or does not answer during the first day.",
	},

	// Disks and data.
	{
		Name:       "disk-hangs",
		Severities: of(Broken),
		Section:    "alerts.md#coordddiskhangs",
		Alerts:     "DiskHangs",
		Meaning:    "A write does not finish.",
	},
	{
		Name:       "disk-slow",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "members.md#gray-failures",
		Alerts:     "MemberSick SlowDisk",
		Meaning:    "A voter's WAL has been much slower than the others for 5 s. Or at least five fsyncs of a WAL in the last minute took 100 ms on average, and the latest ones are not fast again.",
	},
	{
		Name:       "disk-full",
		Severities: of(Broken),
		Section:    "recovery.md#out-of-space",
		Alerts:     "SpaceFull",
		Meaning:    "The disk of a member is full.",
	},
	{
		Name:       "alarm-nospace",
		Severities: of(Broken),
		Section:    "recovery.md#out-of-space",
		Alerts:     "SpaceFull",
		Meaning:    "The cluster refuses writes that need space.",
	},
	{
		Name:       "disk-low",
		Severities: of(Urgent),
		Section:    "recovery.md#out-of-space",
		Meaning:    "Less than 256 MiB and a tenth of the disk are free.",
	},
	{
		Name:       "quota-near",
		Severities: of(Broken, Urgent),
		Section:    "recovery.md#out-of-space",
		Alerts:     "SpaceLow SpaceFull",
		Meaning:    "The data take 80 % of the quota. It is broken if they have reached that of a voter.",
	},
	{
		Name:       "disk-below-quota",
		Severities: of(Advice),
		Section:    "install.md#sizing",
		Meaning:    "The disk would be full before the quota is reached.",
	},
	{
		Name:       "prefix-quota",
		Severities: of(Urgent),
		Section:    "rbac.md#when-a-prefix-is-full",
		Alerts:     "PrefixQuotaLow",
		Meaning:    "A prefix has used 80 % of its keys or bytes.",
	},
	{
		Name:       "quotas-exceed-store",
		Severities: of(Advice),
		Section:    "rbac.md#what-counts",
		Meaning:    "The quotas of prefixes permit more than half of `--quota-backend-bytes`.",
	},
	{
		Name:       "history-grows",
		Severities: of(Urgent, Advice),
		Section:    "concepts.md#compaction",
		Alerts:     "SpaceLow SpaceFull",
		Meaning:    "Nobody compacts, and at the rate of the last hour the quota is reached within 90 days. It is urgent within a day, once half of the quota is used.",
	},
	{
		Name:       "compaction-waits",
		Severities: of(Advice),
		Section:    "install.md#when-a-compaction-waits",
		Meaning:    "A compaction has waited for a minute for one reason, which the member names.",
	},
	{
		Name:       "data-damaged",
		Severities: of(Broken),
		Section:    "integrity.md#no-member-has-an-intact-copy",
		Alerts:     "DataDiffer",
		Meaning:    "A data file fails its checksums, and no running member can repair it.",
	},
	{
		Name:       "data-differ",
		Severities: of(Broken, Urgent),
		Degrades:   Urgent,
		Section:    "integrity.md#the-members-differ",
		Alerts:     "DataDiffer",
		Meaning:    "The members have different data, and no majority agrees. It is urgent for a stopped member that differs from the majority.",
	},
	{
		Name:       "alarm-corrupt",
		Severities: of(Broken),
		Section:    "integrity.md#corrupt-data",
		Alerts:     "DataDiffer",
		Meaning:    "A client has raised the alarm CORRUPT.",
	},
	{
		Name:       "member-repairs",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "integrity.md#corrupt-data",
		Alerts:     "DataDiffer",
		Meaning:    "A member replaces its wrong data.",
	},
	{
		Name:       "member-returned",
		Severities: of(Advice),
		Section:    "recovery.md#a-member-does-not-start",
		Meaning: "A member has rejoined with a new id after damage, and still has its old files. " +
			"`coordd remove-damaged` removes them when it has caught up.",
	},

	// Backups.
	{
		Name:       "backup-fails",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "backup.md#scheduled-backups",
		Alerts:     "BackupFails BackupMissing StandsAside MemberWithoutLeader DiskHangs",
		Meaning:    "The last attempt has failed, or the newest backup is more than two intervals and ten minutes old.",
	},
	{
		Name:       "backup-setting",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "configuration.md#invalid-backup-settings",
		Alerts:     "BackupSettingWrong",
		Meaning:    "A backup setting does not work as intended.",
	},
	{
		Name:       "backup-on-data-disk",
		Severities: of(Advice),
		Section:    "backup.md#scheduled-backups",
		Meaning:    "All backups are in the file systems of the data.",
	},
	{
		Name:       "no-backup",
		Severities: of(Advice),
		Section:    "backup.md#the-archive",
		Meaning:    "No member has an archive or saves backups, and no client has saved a snapshot within two days.",
	},
	{
		Name:       "archive-not-restorable",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "backup.md#check-the-archive",
		Alerts:     "ArchiveNotRestorable ArchiveBehind ArchiveFails Split StandsAside MemberWithoutLeader DiskHangs",
		Meaning: "A voter's check of the archive has failed, is old or has been missing for a minute, and no other " +
			"finding explains that.",
	},
	{
		Name:       "archive-fails",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "backup.md#check-the-archive",
		Alerts:     "ArchiveFails ArchiveNotRestorable ArchiveBehind",
		Meaning:    "A member cannot use the archive.",
	},
	{
		Name:       "archive-behind",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "backup.md#check-the-archive",
		Alerts:     "ArchiveBehind ArchiveNotRestorable ArchiveFails",
		Meaning:    "The archive lacks the writes of more than a minute and two intervals.",
	},
	{
		Name:       "archive-differs",
		Severities: of(Urgent, Advice),
		Degrades:   Urgent,
		Section:    "backup.md#the-archive",
		Alerts:     "ArchiveNotRestorable ArchiveBehind ArchiveFails",
		Meaning:    "A voter has no `--backup-url`, another one, or other recipients. It is advice if only the URL differs, and that voter's check finds no fault.",
	},
	{
		Name:       "archive-shared",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "backup.md#check-the-archive",
		Alerts:     "ArchiveNotRestorable ArchiveBehind ArchiveFails Split",
		Meaning:    "The archive also has the newest state of another cluster.",
	},
	{
		Name:       "archive-fork",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "backup.md#check-the-archive",
		Alerts:     "ArchiveFails ArchiveNotRestorable ArchiveBehind Split",
		Hides:      "archive-grows",
		Meaning:    "The archive has diverged timelines, because another part of a split cluster has written to it.",
	},
	{
		Name:       "archive-gap",
		Severities: of(Advice),
		Section:    "backup.md#check-the-archive",
		Alerts:     "ArchiveFails",
		Meaning:    "A member has found a gap in the archive within the last day.",
	},
	{
		Name:       "archive-grows",
		Severities: of(Advice),
		Section:    "backup.md#the-archive",
		Meaning:    "The leader cannot merge or delete objects, or doubts its clock.",
	},
	{
		Name:       "archive-on-data-disk",
		Severities: of(Advice),
		Section:    "backup.md#the-archive",
		Meaning:    "The archive is in the file system of a member's data.",
	},
	{
		Name:       "archive-may-begin-empty",
		Severities: of(Advice),
		Section:    "recovery.md#automatic-restore",
		Meaning:    "The archive has data, and a voter has `--backup-restore` without `--backup-restore-required`.",
	},
	{
		Name:       "archive-few-founders",
		Severities: of(Advice),
		Section:    "recovery.md#automatic-restore",
		Meaning:    "A member has `--backup-restore`, but its flags name too few voters, so it would refuse the archive.",
	},

	// Settings.
	{
		Name:       "peer-address",
		Severities: of(Urgent),
		Section:    "members.md#change-an-address",
		Alerts:     "PeerUnreachable LinkSick",
		Meaning:    "A stored peer URL differs from the advertised one, and fails or is only local.",
	},
	{
		Name:       "client-address",
		Severities: of(Advice),
		Section:    "members.md#change-an-address",
		Meaning:    "A member of a cluster in a network advertises only local client URLs.",
	},
	{
		Name:       "founding-flags",
		Severities: of(Advice),
		Section:    "members.md#start-a-cluster",
		Meaning:    "With their flags and empty disks, a minority would bootstrap a second cluster.",
	},
	{
		Name:       "force-new-cluster",
		Severities: of(Advice),
		Section:    "recovery.md#lost-quorum",
		Meaning:    "A member still has `--force-new-cluster`.",
	},
	{
		Name:       "mixed-releases",
		Severities: of(Advice),
		Section:    "upgrade.md#upgrade-member-by-member",
		Hides:      "format-level-held",
		Meaning:    "Members differ in their release or their highest format level.",
	},
	{
		Name:       "format-level-held",
		Severities: of(Advice),
		Section:    "upgrade.md#the-format-level",
		Meaning:    "`--max-format-level` keeps the cluster below the level of a member's release.",
	},
	{
		Name:       "settings-differ",
		Severities: of(Advice),
		Section:    "configuration.md#settings-that-must-agree",
		Meaning:    "The voters differ in a flag that should be equal on all of them.",
	},
	{
		Name:       "join-outdated",
		Severities: of(Advice),
		Section:    "configuration.md#settings-that-must-agree",
		Meaning: "A member could not rejoin after the loss of its disk, or could not restore the archive, because " +
			"its `--join` does not fit the members. Or its `--expect` is too low.",
	},
	{
		Name:       "clocks-differ",
		Severities: of(Advice),
		Section:    "recovery.md#the-revision-clock",
		Meaning:    "Two clocks differ by more than a second.",
	},

	// Security.
	{
		Name:       "certificate-expires",
		Severities: of(Broken, Urgent, Advice),
		Section:    "tls.md#rotate-certificates",
		Alerts:     "CertificateExpires",
		Meaning: "Connections depend on a certificate of a member, a CA or a client that expires within 30 days. " +
			"It is urgent within 7 days, and broken once a member's certificate or its CA has expired.",
	},
	{
		Name:       "credentials-expire",
		Severities: of(Broken, Urgent, Advice),
		Section:    "secret.md#renew-credentials",
		Alerts:     "CredentialsExpire",
		Meaning: "Credentials that a client has used expire within 30 days, and within a quarter of their " +
			"lifetime. It is urgent if they expire within 7 days and within a tenth of their lifetime, and a client " +
			"is connected with them. It is broken for ten minutes after a client has tried them although they " +
			"have expired.",
	},
	{
		Name:       "credentials-refused",
		Severities: of(Advice),
		Section:    "secret.md#find-out-what-is-wrong",
		Meaning:    "A member has refused credentials of a user within the last 25 hours, and the user has not connected with new ones since.",
	},
	{
		Name:       "secrets-differ",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "secret.md#rotate-the-secret",
		Hides:      "old-secret",
		Meaning:    "The members have different secret files.",
	},
	{
		Name:       "old-secret",
		Severities: of(Advice),
		Section:    "secret.md#rotate-the-secret",
		Meaning:    "A rotation of the secret is not finished.",
	},
	{
		Name:       "secret-without-authentication",
		Severities: of(Advice),
		Section:    "secret.md#move-a-cluster-to-a-secret",
		Meaning:    "The cluster has a secret, but authentication is off.",
	},
	{
		Name:       "tls-fails",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "tls.md#find-out-what-is-wrong",
		Meaning: "New connections between members fail with the current certificates, so a restarted member could " +
			"not reconnect.",
	},
	{
		Name:       "tls-files-invalid",
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "tls.md#find-out-what-is-wrong",
		Meaning:    "A member cannot use its current TLS files, and would not start again.",
	},
	{
		Name:       "clients-pass-as-members",
		Severities: of(Urgent, Advice),
		Section:    "tls.md#start-members",
		Meaning:    "The peer port accepts the certificates of clients. It is urgent with authentication.",
	},
	{
		Name:       "peer-port-open",
		Severities: of(Advice),
		Section:    "secret.md#move-a-cluster-to-a-secret",
		Meaning:    "Other machines can reach a peer listener that demands no certificate.",
	},
	{
		Name:       "peers-without-tls",
		Severities: of(Advice),
		Section:    "tls.md#5-refuse-plain-connections",
		Meaning:    "A member has a stored https peer URL, and another one has fallen back to a plain connection to it.",
	},
	{
		Name:       "passwords-without-tls",
		Severities: of(Advice),
		Section:    "tls.md#turn-on-tls-without-downtime",
		Meaning:    "Authentication is on, and other machines can reach a client listener without TLS.",
	},

	// Clients.
	{
		Name:       "slow-watchers",
		Severities: of(Advice),
		Section:    "metrics.md#find-the-cause-of-high-latency",
		Meaning:    "Watchers have been behind for 10 s.",
	},
	{
		Name:       "client-limited",
		Severities: of(Advice),
		Section:    "guarantees.md#limits-for-each-client",
		Alerts:     "ClientsLimited",
		Meaning:    "A client has reached a limit for its calls, its rate, its leases or the work of a transaction in the last minute.",
	},
	{
		Name:       "connections-near-limit",
		Severities: of(Urgent),
		Section:    "guarantees.md#connections",
		Alerts:     "FilesLow",
		Meaning:    "Connections have brought a member near its limit of open files.",
	},
	{
		Name:       "clients-ahead",
		Severities: of(Urgent, Advice),
		Section:    "undo.md#undo-a-restore",
		Meaning:    "A client uses a revision more than 10,000 ahead of the cluster. It is urgent while such watchers are open, and then advice for ten minutes.",
	},

	// Jobs and groups.
	{
		Name:       JobOverdue,
		Severities: of(Advice),
		Searched:   true,
		Section:    "monitoring.md#jobs-and-groups",
		Alerts:     "ServiceFails",
		Meaning:    "A periodic job is late by half its period, and at least a minute, because nobody starts it or a run hangs. A run with a limit is overdue a minute after that limit.",
	},
	{
		Name:       JobFails,
		Severities: of(Advice),
		Searched:   true,
		Section:    "monitoring.md#jobs-and-groups",
		Alerts:     "ServiceFails",
		Meaning:    "A run of a periodic job has failed or lost its lock, and none has succeeded since.",
	},
	{
		Name:       ShardsUnowned,
		Severities: of(Advice),
		Searched:   true,
		Section:    "monitoring.md#jobs-and-groups",
		Alerts:     "ServiceFails",
		Meaning:    "A shard of a group has no owner, and had none 10, 20 and 30 s ago.",
	},
	{
		Name:       ShardsFail,
		Severities: of(Advice),
		Searched:   true,
		Section:    "monitoring.md#jobs-and-groups",
		Alerts:     "ServiceFails",
		Meaning:    "Shards keep returning errors on an instance of a group, or instances crash and restart within the TTL of their sessions.",
	},
	{
		Name:       ServicesUnchecked,
		Severities: of(Advice),
		Searched:   true,
		Section:    "alerts.md#coorddservicesunchecked",
		Alerts:     "ServicesUnchecked",
		Meaning:    "The search for jobs and groups has failed, or has reached a limit.",
	},

	// Only for a stopped member.
	{
		Name:       "wal-damaged",
		Severities: of(Broken),
		Section:    "recovery.md#a-member-does-not-start",
		Meaning:    "The WAL of a stopped member is damaged or incomplete.",
	},
	{
		Name:       "wal-missing",
		Severities: of(Broken),
		Section:    "recovery.md#a-member-does-not-start",
		Meaning:    "The WAL of a stopped member is missing, or belongs to another member.",
	},
	{
		Name:       "member-removed",
		Severities: of(Broken),
		Section:    "members.md#add-a-member",
		Meaning:    "A stopped member was removed from its cluster.",
	},
	{
		Name:       "never-served",
		Severities: of(Urgent),
		Section:    "members.md#replace-a-member",
		Meaning:    "A stopped member was created empty, and has never received an entry.",
	},
	{
		Name:       "held-back",
		Severities: of(Urgent),
		Section:    "split.md#split-brain",
		Meaning: "A stopped member stands aside because it has met another cluster, or it must not lead because it " +
			"lacks committed entries.",
	},
	{
		Name:       "restored",
		Severities: of(Advice),
		Section:    "recovery.md#the-settings-of-the-member",
		Meaning: "A stopped member has restored data, and has not bootstrapped its cluster yet. " +
			"Or `coordd rejoin` has prepared it, and the member has not joined yet.",
	},
	{
		Name:       "etcd-directory",
		Severities: of(Advice),
		Section:    "migration.md#take-over-a-cluster",
		Meaning:    "The directory has the data of etcd, or a takeover that is incomplete.",
	},
}

func of(severities ...Severity) []Severity { return severities }

// declared returns the row of a check, or an empty one.
func declared(name string) Check {
	if i := slices.IndexFunc(Checks, func(c Check) bool { return c.Name == name }); i >= 0 {
		return Checks[i]
	}
	return Check{}
}

// rank orders the severities, the worst first.
func (s Severity) rank() int { return max(slices.Index(of(Broken, Urgent, Advice), s), 0) }

// degrades reports whether a cluster with this finding is not healthy.
func (f Finding) degrades() bool { return f.Severity.rank() <= declared(f.Check).Degrades.rank() }

// visible returns the findings that no other one hides.
func visible(all []Finding) []Finding {
	hidden := map[string]bool{}
	for _, f := range all {
		hidden[declared(f.Check).Hides] = true
	}
	return slices.DeleteFunc(all, func(f Finding) bool { return hidden[f.Check] })
}

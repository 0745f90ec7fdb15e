package doctor

// clusterChecks are about clusters and endpoints.
var clusterChecks = []Check{
	{
		Name:       "different-clusters",
		Severities: of(Broken),
		Section:    "recovery.md#split-brain",
		Meaning:    "The endpoints belong to different clusters.",
	},
	{
		Name:       "endpoint-fails",
		Severities: of(Urgent, Advice),
		Section:    "commands.md#connection",
		Follows:    "quorum-lost",
		Meaning: "An endpoint has an error that no finding about its member explains, or it leads to a former " +
			"member. It is advice for a proxy with a namespace, which cannot be examined.",
	},
	{
		Name:       "stands-aside",
		Severities: of(Broken),
		Section:    "recovery.md#a-member-stands-aside",
		Alerts:     "StandsAside NoLeader",
		Meaning: "A member is quarantined, and serves nobody, because it knows of another cluster in the place of " +
			"its own.",
	},
	{
		Name:       "split",
		Severities: of(Broken),
		Section:    "recovery.md#the-alarm-split",
		Alerts:     "Split",
		Meaning:    "Two clusters serve in the place of one, or the archive shows that a restored cluster has served at the addresses of this one.",
	},
	{
		Name:       "place-contested",
		Cautions:   true,
		Severities: of(Urgent),
		Degrades:   Urgent,
		Section:    "recovery.md#split-brain",
		Alerts:     "StandsAside Split",
		Meaning:    "Another cluster claims the place of this one, and they do not both serve.",
	},
	{
		Name:       "member-copied",
		Cautions:   true,
		Severities: of(Broken, Urgent, Advice),
		Section:    "recovery.md#a-cloned-machine",
		Alerts:     "StandsAside",
		Meaning:    "Two processes have the data of one member. It is broken if an endpoint is the clone, and advice for a day after the clone has stopped.",
	},
}

// memberChecks are about members and links.
var memberChecks = []Check{
	{
		Name:       "quorum-lost",
		Severities: of(Broken),
		Section:    "recovery.md#lost-quorum",
		Alerts:     "QuorumLost NoLeader MemberWithoutLeader",
		Foremost:   true,
		Meaning: "Too few voters answer. The finding names the member with the newest data, compares it with the " +
			"archive, and lists the members whose data it cannot see. For members in containers, it has the order " +
			"with which they rebuild at their start.",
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
		Name:       "order-left",
		Severities: of(Urgent),
		Section:    "recovery.md#rebuild-at-the-start",
		Meaning:    "Members still have an order in `--rebuild`, which was carried out, is spent, or is for another cluster.",
	},
	{
		Name:       "cluster-restored",
		Severities: of(Advice),
		Section:    "recovery.md#automatic-restore",
		Meaning: "In the last 4 days, no initial member had data, and `--backup-restore` restored the cluster from the " +
			"archive. The finding has the time of the restored state.",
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
		Meaning: "A member runs, but takes no part, and says why: it has a full disk, no data, damaged files or an order " +
			"to rebuild, or it waits for the archive. It is broken for a voter.",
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
		Meaning:    "An added member has never answered, or the cluster was bootstrapped without one of its initial members.",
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
		Name:       "name-shared",
		Severities: of(Advice),
		Section:    "members.md#replace-a-member",
		Meaning:    "Several members have the same name, other than `default`.",
	},
	{
		Name:       "even-voters",
		Severities: of(Advice),
		Section:    "members.md#add-a-member",
		Meaning:    "The cluster has an even number of voters. During a replacement, remove the old one. Otherwise one more voter would tolerate one more failure.",
	},
}

// catchUpChecks are about members that are behind.
var catchUpChecks = []Check{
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
}

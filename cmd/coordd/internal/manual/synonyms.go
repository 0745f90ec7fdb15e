package manual

// synonyms lists the manual's terms with what people type instead. A synonym leads to words, not to a section, so it
// stays valid when the text moves. Plurals and other regular forms need no entries.
var synonyms = []struct {
	term  string
	typed []string
}{
	// Members and machines.
	{"member", []string{"node", "server", "peer"}},
	{"address", []string{"ip address", "ip", "hostname"}},
	{"change address", []string{"new ip", "renumber", "move member"}},
	{"add member", []string{"scale up", "scale out", "expand cluster", "grow cluster"}},
	{"remove member", []string{"scale down", "scale in", "shrink cluster", "decommission"}},
	{"replace member", []string{"dead member", "failed member", "failed disk"}},
	{"start cluster", []string{"bootstrap", "create cluster", "three node cluster"}},
	{"quorum", []string{"many members", "cluster size"}},
	{"restart", []string{"reboot"}},
	{"read replica", []string{"observer", "non-voter"}},
	{"site", []string{"multi-region", "region", "datacenter", "data center", "availability zone"}},
	{"high availability", []string{"ha", "fault tolerance"}},
	{"macos", []string{"mac", "macbook", "osx", "os x", "darwin"}},
	{"arm64", []string{"arm", "aarch64", "graviton", "raspberry pi"}},
	{"kubernetes", []string{"k8s"}},
	{"sizing", []string{"hardware requirements", "hardware", "capacity planning"}},
	{"memory", []string{"ram", "oom"}},
	{"port", []string{"firewall"}},
	{"quick start", []string{"getting started", "tutorial"}},
	{"set up", []string{"setup"}},
	{"uninstall", []string{"deinstall", "remove coordd"}},
	{"upgrade", []string{"rolling upgrade", "rolling update"}},
	{"return to etcd", []string{"rollback to etcd", "back to etcd"}},
	{"differences from etcd", []string{"etcd compatibility", "unsupported api", "unsupported flags", "ignored flags"}},
	{"election timeout", []string{"tuning"}},
	{"maximum", []string{"max"}},
	{"defragment", []string{"defrag", "defragmentation"}},
	{"go back", []string{"downgrade", "rollback", "roll back"}},

	// Backups and repairs.
	{"long restore take", []string{"rto", "recovery time objective", "recovery time", "restore duration"}},
	{"much data lose", []string{"rpo", "recovery point objective", "data loss"}},
	{"point-in-time recovery", []string{"pitr"}},
	{"restore cluster", []string{"snapshot restore", "restore snapshot", "restore backup"}},
	{"rebuild cluster", []string{"disaster recovery", "dr"}},
	{"lost quorum", []string{"quorum loss", "no quorum", "majority down", "two of three machines lost"}},
	{"out of space", []string{"disk full", "full disk", "nospace", "enospc", "increase quota", "raise quota"}},
	{"undo mistake", []string{"undelete", "accidental delete", "accidentally deleted", "deleted prefix by mistake"}},
	{"undo", []string{"recover deleted key", "restore deleted key"}},
	{"corrupt", []string{"corruption", "bit rot"}},
	{"bucket", []string{"object storage", "object store"}},

	// Security and monitoring.
	{"tls", []string{"ssl", "encryption in transit"}},
	{"turn on tls", []string{"enable tls"}},
	{"certificate", []string{"cert"}},
	{"rotate", []string{"rotation", "renew"}},
	{"leaked", []string{"stolen", "compromised"}},
	{"password lost", []string{"forgot password", "forgot root password", "reset password", "reset root password"}},
	{"rbac", []string{"acl", "access control", "authorization"}},
	{"tenant", []string{"multi-tenancy", "multitenancy"}},
	{"console", []string{"web ui", "ui", "gui"}},
	{"health check", []string{"healthcheck", "healthz", "liveness probe", "readiness probe"}},
	{"throughput", []string{"qps", "tps", "benchmark"}},
	{"gray", []string{"grey"}},

	// Programs.
	{"load balancer", []string{"lb", "elb", "nlb", "vip", "reverse proxy", "load balancing"}},
	{"lock", []string{"mutex"}},
	{"fencing", []string{"gc pause", "garbage collection pause", "stop the world", "two holders"}},
	{"compare-and-swap", []string{"cas", "compare and set", "check and set", "optimistic locking"}},
	{"idempotency", []string{"exactly once", "duplicate write"}},
	{"retry", []string{"retries"}},
	{"watch", []string{"subscribe", "pubsub", "blocking query"}},
	{"lease", []string{"ephemeral node", "ephemeral key", "ephemeral"}},
	{"lease expires", []string{"lease leader change"}},
	{"unit test", []string{"mock", "fake", "unittest", "integration test"}},
	{"http api", []string{"rest api"}},
	{"go", []string{"golang"}},
	{"node.js", []string{"nodejs", "javascript", "typescript"}},
}

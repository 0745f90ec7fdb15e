package embed

import "time"

// optionGroups has the deprecated fields of [Config].
type optionGroups struct {
	MemberOptions      MemberOptions
	ListenOptions      ListenOptions
	StorageOptions     StorageOptions
	LimitOptions       LimitOptions
	ClusterOptions     ClusterOptions
	SecurityOptions    SecurityOptions
	AuthOptions        AuthOptions
	MonitorOptions     MonitorOptions
	MaintenanceOptions MaintenanceOptions
	UnsafeOptions      UnsafeOptions
}

// MemberOptions are the settings for the name, the directories and elections.
//
// Deprecated: Use the fields of [Config] with the same names.
type MemberOptions struct {
	Name               string
	Dir                string
	WALDir             string
	Heartbeat          time.Duration
	ElectionTimeout    time.Duration
	InitialTickAdvance bool
	PreVote            bool
}

// ListenOptions are the settings for listeners.
//
// Deprecated: Use the fields of [Config] with the same names.
type ListenOptions struct {
	ListenPeerURLs       []string
	ListenClientURLs     []string
	ListenClientHTTPURLs []string
	ListenMetricsURLs    []string
	MaxConcurrentStreams uint32
	KeepAliveMinTime     time.Duration
	KeepAliveInterval    time.Duration
	KeepAliveTimeout     time.Duration
	ReusePort            bool
	ReuseAddress         bool
	RaftReadTimeout      time.Duration
	RaftWriteTimeout     time.Duration
	EnableGateway        bool
}

// StorageOptions are the settings for the WAL and the data file.
//
// Deprecated: Use the fields of [Config] with the same names.
type StorageOptions struct {
	SnapshotCount  uint64
	CatchUpEntries uint64
	MaxWALs        uint
	QuotaBytes     int64
	FreelistType   string
	BatchInterval  time.Duration
	BatchOps       int
	MemoryLock     bool
}

// LimitOptions are the settings for the size of requests.
//
// Deprecated: Use the fields of [Config] with the same names.
type LimitOptions struct {
	MaxTxnOps       uint
	MaxRequestBytes uint
}

// ClusterOptions are the settings for the members of the cluster.
//
// Deprecated: Use the fields of [Config] with the same names.
type ClusterOptions struct {
	AdvertisePeerURLs   []string
	AdvertiseClientURLs []string
	InitialCluster      string
	ClusterState        string
	ClusterToken        string
	StrictReconfigCheck bool
	MaxLearners         int
	DiscoverySRV        string
	DiscoverySRVName    string
	DiscoveryFallback   string
}

// SecurityOptions are the settings for TLS and HTTP access.
//
// Deprecated: Use the fields of [Config] with the same names.
type SecurityOptions struct {
	SelfSignedYears uint
	CipherSuites    []string
	TLSMinVersion   string
	TLSMaxVersion   string
	CORS            []string
	HostWhitelist   []string
}

// AuthOptions are the settings for authentication.
//
// Deprecated: Use the fields of [Config] with the same names.
type AuthOptions struct {
	AuthToken    string
	AuthTokenTTL uint
	BcryptCost   uint
}

// MonitorOptions are the settings for profiles, metrics and traces.
//
// Deprecated: Use the fields of [Config] with the same names.
type MonitorOptions struct {
	Pprof               bool
	Metrics             string
	Tracing             bool
	TracingAddress      string
	TracingServiceName  string
	TracingInstanceID   string
	TracingSamplingRate int
}

// MaintenanceOptions are the settings for background work.
//
// Deprecated: Use the fields of [Config] with the same names.
type MaintenanceOptions struct {
	AutoCompactionMode      string
	AutoCompactionRetention string
	CompactionBatch         int
	CompactionSleep         time.Duration
	CorruptCheckTime        time.Duration
	CompactHashCheckTime    time.Duration
	WatchProgressInterval   time.Duration
	DowngradeCheckTime      time.Duration
	WarnApply               time.Duration
	WarnRequest             time.Duration
	BootstrapDefragMegabyte uint
	FeatureGates            string
}

// UnsafeOptions are the settings for actions that can lose data.
//
// Deprecated: Use the fields of [Config] with the same names.
type UnsafeOptions struct {
	ForceNewCluster bool
	UnsafeNoFsync   bool
}

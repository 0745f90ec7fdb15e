package embed

import (
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// The feature gates that have an effect.
const (
	leaseCheckpoint feature = "LeaseCheckpoint"
	priorityRequest feature = "PriorityRequest"
	writeRetry      feature = "WriteRetry"
	directSockets   feature = "DirectSockets" // see transport.WithPlainSockets

	compactHashCheck    feature = "CompactHashCheck"
	initialCorruptCheck feature = "InitialCorruptCheck"

	// leaseCheckpointPersist is a gate of etcd. In coordd, leaseCheckpoint includes the feature.
	leaseCheckpointPersist feature = "LeaseCheckpointPersist"
)

// featureTable contains the gates of coordd, and those of etcd so that its command lines work.
var featureTable = map[feature]featureSpec{
	leaseCheckpoint: {Stage: stageBeta, Default: true},
	priorityRequest: {Stage: stageAlpha},
	writeRetry:      {Stage: stageBeta, Default: true},
	directSockets:   {Stage: stageBeta, Default: true},

	compactHashCheck:    {Stage: stageBeta, Default: true},
	initialCorruptCheck: {Stage: stageAlpha},

	leaseCheckpointPersist:         {Stage: stageBeta, Default: true},
	"StopGRPCServiceOnDefrag":      {Stage: stageAlpha},
	"TxnModeWriteWithSharedBuffer": {Stage: stageBeta, Default: true},
	"SetMemberLocalAddr":           {Stage: stageAlpha},
	"FastLeaseKeepAlive":           {Stage: stageBeta, Default: true},
}

// effective are the gates that have an effect, in the order of the help text.
var effective = []feature{
	leaseCheckpoint,
	priorityRequest,
	writeRetry,
	directSockets,
	compactHashCheck,
	initialCorruptCheck,
}

// gateNames returns the gates that have an effect and their defaults, for the help text.
func gateNames() string {
	var names []string
	for _, f := range effective {
		names = append(names, fmt.Sprintf("%s=%t", f, featureTable[f].Default))
	}
	return strings.Join(names, ",")
}

// idleGates returns the gates that settings change from their default without an effect.
func idleGates(settings string) []feature {
	g, err := parseGates(settings)
	if err != nil {
		return nil // Validate reports it
	}
	var idle []feature
	for _, s := range g.List() {
		if s.Enabled != s.Default && s.Feature != leaseCheckpointPersist && !slices.Contains(effective, s.Feature) {
			idle = append(idle, s.Feature)
		}
	}
	return idle
}

// gates returns the value of a field with settings for [featureGates.Set]. Each text adds to the earlier ones.
func gates(p *string) *value {
	v := text(p)
	v.set = func(s string) error {
		if _, err := parseGates(s); err != nil {
			return err
		}
		*p = strings.Trim(*p+","+s, ",")
		return nil
	}
	return v
}

func parseGates(s string) (*featureGates, error) {
	g, err := newFeatureGates(featureTable)
	if err != nil {
		return nil, err
	}
	return g, g.Set(s)
}

// namesGate reports whether settings set a feature to the given state by its name.
func namesGate(settings string, f feature, on bool) bool {
	g, err := parseGates(settings)
	return err == nil && slices.Contains(split(g.String()), fmt.Sprintf("%s=%t", f, on))
}

// enabled reports whether a feature is on. The configuration must be valid.
func (c *Config) enabled(f feature) bool {
	g, err := parseGates(c.FeatureGates)
	return err == nil && g.Enabled(f)
}

// registerGates registers a metric with the state of each gate.
func registerGates(to prometheus.Registerer, settings string) error {
	g, err := parseGates(settings)
	if err != nil {
		return err
	}
	enabled := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "etcd_server_feature_enabled",
		Help: "1 if a feature gate is on, otherwise 0.",
	}, []string{"name", "stage"})
	for _, s := range g.List() {
		v := 0.0
		if s.Enabled {
			v = 1
		}
		enabled.WithLabelValues(string(s.Feature), string(s.Stage)).Set(v)
	}
	return to.Register(enabled)
}

// checkGates refuses settings that are invalid or exclude each other.
func checkGates(s string) remarks {
	g, err := parseGates(s)
	if err != nil {
		return refuse("--feature-gates", "--feature-gates: %w", err)
	}
	if namesGate(s, leaseCheckpointPersist, true) && !g.Enabled(leaseCheckpoint) {
		return refuse("--feature-gates",
			"--feature-gates: LeaseCheckpointPersist needs LeaseCheckpoint: set both to the same value")
	}
	return nil
}

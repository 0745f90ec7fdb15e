package embed

// This file implements feature gates, which switch features on and off by name, as in Kubernetes and etcd.
//
// Each feature has a stage: [stageAlpha], [stageBeta] or [stageGA]. The program passes its table of features to
// [newFeatureGates]. Users set features with a text such as this one:
//
//	CompactHashCheck=true,FastLeaseKeepAlive=false,AllAlpha=true
//
// AllAlpha and AllBeta set all features of that stage, except those that are set by name. The order
// of the settings does not matter, even if they come from several calls of [featureGates.Set].

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// feature is the name of a feature.
type feature string

const (
	// allAlpha sets every alpha feature that is not set by name.
	allAlpha feature = "AllAlpha"
	// allBeta sets every beta feature that is not set by name.
	allBeta feature = "AllBeta"
)

// featureStage is the stage of development of a feature. Its text is also the label in metrics.
type featureStage string

const (
	// stageAlpha features are unfinished, usually off, and may be removed.
	stageAlpha featureStage = "ALPHA"
	// stageBeta features are tested, usually on, and may still change.
	stageBeta featureStage = "BETA"
	// stageGA features are generally available and will not be removed. They may be locked.
	stageGA featureStage = ""
)

// featureSpec describes a feature.
type featureSpec struct {
	Stage   featureStage
	Default bool // whether the feature is on if it is not set
	Locked  bool // whether the feature always keeps its default; only for stageGA
}

// featureState is the current state of a feature, for lists and metrics.
type featureState struct {
	Feature feature
	featureSpec
	Enabled bool
}

// featureGates holds the features of a program and their settings. Use [newFeatureGates] to create one. Set must not
// run at the same time as any other method. All other methods may be called from any goroutine.
// *Gates implements the Value interface of package flag.
type featureGates struct {
	specs map[feature]featureSpec
	set   map[feature]bool // the settings, including those of allAlpha and allBeta
}

// newFeatureGates returns gates for the features in table, which it copies. It returns an error if a name or
// stage is invalid, or if a feature is locked before stageGA.
func newFeatureGates(table map[feature]featureSpec) (*featureGates, error) {
	for f, s := range table {
		switch {
		case f == "" || f == allAlpha || f == allBeta || strings.ContainsAny(string(f), "=, "):
			return nil, fmt.Errorf("featuregate: %q cannot be the name of a feature", f)
		case s.Stage != stageAlpha && s.Stage != stageBeta && s.Stage != stageGA:
			return nil, fmt.Errorf("featuregate: feature %s has the unknown stage %q", f, s.Stage)
		case s.Locked && s.Stage != stageGA:
			return nil, fmt.Errorf("featuregate: feature %s is locked but only %s: lock features when they are GA", f, s.Stage)
		}
	}
	return &featureGates{specs: maps.Clone(table), set: map[feature]bool{}}, nil
}

// Enabled reports whether f is on. It panics if f is not in the table, since that is an error in
// the program.
func (g *featureGates) Enabled(f feature) bool {
	s, ok := g.specs[f]
	if !ok {
		panic(fmt.Sprintf("featuregate: feature %q is not in the table of the program", f))
	}
	return g.enabled(f, s)
}

func (g *featureGates) enabled(f feature, s featureSpec) bool {
	if on, ok := g.set[f]; ok {
		return on
	}
	all, ok := false, false
	switch s.Stage {
	case stageAlpha:
		all, ok = g.set[allAlpha]
	case stageBeta:
		all, ok = g.set[allBeta]
	}
	if ok {
		return all
	}
	return s.Default
}

// Set applies settings such as "A=true,B=false". Values are those that strconv.ParseBool accepts.
// Spaces around names and values are ignored, and so are empty parts. If any part is invalid, Set
// returns an error and changes nothing.
func (g *featureGates) Set(text string) error {
	settings := map[feature]bool{}
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		name, value, ok := strings.Cut(part, "=")
		name = strings.TrimSpace(name)
		if !ok {
			return fmt.Errorf("missing bool value for feature gate %s: write %s=true or %s=false", name, name, name)
		}
		on, err := strconv.ParseBool(strings.TrimSpace(value))
		if err != nil {
			return fmt.Errorf("invalid value of %s=%s: want true or false", name, strings.TrimSpace(value))
		}
		settings[feature(name)] = on
	}
	return g.setMap(settings)
}

// setMap checks and applies parsed settings.
func (g *featureGates) setMap(settings map[feature]bool) error {
	for _, f := range slices.Sorted(maps.Keys(settings)) { // sorted, so that the first error is always the same
		if f == allAlpha || f == allBeta {
			continue
		}
		s, ok := g.specs[f]
		if !ok {
			return fmt.Errorf("unrecognized feature gate: %s: use one of %v", f, slices.Sorted(maps.Keys(g.specs)))
		}
		if s.Locked && settings[f] != s.Default {
			return fmt.Errorf("cannot set feature gate %s to %t: the feature is locked to %t; remove the setting", f, settings[f], s.Default)
		}
	}
	maps.Copy(g.set, settings)
	return nil
}

// List returns the state of all features, sorted by name.
func (g *featureGates) List() []featureState {
	list := make([]featureState, 0, len(g.specs))
	for _, f := range slices.Sorted(maps.Keys(g.specs)) {
		s := g.specs[f]
		list = append(list, featureState{Feature: f, featureSpec: s, Enabled: g.enabled(f, s)})
	}
	return list
}

// String returns the settings, sorted by name, in the form that Set accepts.
func (g *featureGates) String() string {
	if g == nil { // package flag calls String on zero values
		return ""
	}
	parts := make([]string, 0, len(g.set))
	for _, f := range slices.Sorted(maps.Keys(g.set)) {
		parts = append(parts, fmt.Sprintf("%s=%t", f, g.set[f]))
	}
	return strings.Join(parts, ",")
}

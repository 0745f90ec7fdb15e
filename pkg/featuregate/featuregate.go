// Package featuregate implements feature gates, which switch features on and off by name, as in Kubernetes and etcd.
//
// This package is not a supported API: programs should use client or embed.
//
// Each feature has a stage: [Alpha], [Beta] or [GA]. The program passes its table of features to
// [New]. Users set features with a text such as this one:
//
//	CompactHashCheck=true,FastLeaseKeepAlive=false,AllAlpha=true
//
// AllAlpha and AllBeta set all features of that stage, except those that are set by name. The order
// of the settings does not matter, even if they come from several calls of [Gates.Set].
package featuregate

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Feature is the name of a feature.
type Feature string

const (
	// allAlpha sets every alpha feature that is not set by name.
	allAlpha Feature = "AllAlpha"
	// allBeta sets every beta feature that is not set by name.
	allBeta Feature = "AllBeta"
)

// Stage is the stage of development of a feature. Its text is also the label in metrics.
type Stage string

const (
	// Alpha features are unfinished, usually off, and may be removed.
	Alpha Stage = "ALPHA"
	// Beta features are tested, usually on, and may still change.
	Beta Stage = "BETA"
	// GA features are generally available and will not be removed. They may be locked.
	GA Stage = ""
)

// Spec describes a feature.
type Spec struct {
	Stage   Stage
	Default bool // whether the feature is on if it is not set
	Locked  bool // whether the feature always keeps its default; only for GA
}

// State is the current state of a feature, for lists and metrics.
type State struct {
	Feature Feature
	Spec
	Enabled bool
}

// Gates holds the features of a program and their settings. Use [New] to create one. Set must not
// run at the same time as any other method. All other methods may be called from any goroutine.
// *Gates implements the Value interface of package flag.
type Gates struct {
	specs map[Feature]Spec
	set   map[Feature]bool // the settings, including those of allAlpha and allBeta
}

// New returns gates for the features in table, which it copies. It returns an error if a name or
// stage is invalid, or if a feature is locked before GA.
func New(table map[Feature]Spec) (*Gates, error) {
	for f, s := range table {
		switch {
		case f == "" || f == allAlpha || f == allBeta || strings.ContainsAny(string(f), "=, "):
			return nil, fmt.Errorf("featuregate: %q cannot be the name of a feature", f)
		case s.Stage != Alpha && s.Stage != Beta && s.Stage != GA:
			return nil, fmt.Errorf("featuregate: feature %s has the unknown stage %q", f, s.Stage)
		case s.Locked && s.Stage != GA:
			return nil, fmt.Errorf("featuregate: feature %s is locked but only %s: lock features when they are GA", f, s.Stage)
		}
	}
	return &Gates{specs: maps.Clone(table), set: map[Feature]bool{}}, nil
}

// Enabled reports whether f is on. It panics if f is not in the table, since that is an error in
// the program.
func (g *Gates) Enabled(f Feature) bool {
	s, ok := g.specs[f]
	if !ok {
		panic(fmt.Sprintf("featuregate: feature %q is not in the table of the program", f))
	}
	return g.enabled(f, s)
}

func (g *Gates) enabled(f Feature, s Spec) bool {
	if on, ok := g.set[f]; ok {
		return on
	}
	all, ok := false, false
	switch s.Stage {
	case Alpha:
		all, ok = g.set[allAlpha]
	case Beta:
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
func (g *Gates) Set(text string) error {
	settings := map[Feature]bool{}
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
		settings[Feature(name)] = on
	}
	return g.setMap(settings)
}

// setMap checks and applies parsed settings.
func (g *Gates) setMap(settings map[Feature]bool) error {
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
func (g *Gates) List() []State {
	list := make([]State, 0, len(g.specs))
	for _, f := range slices.Sorted(maps.Keys(g.specs)) {
		s := g.specs[f]
		list = append(list, State{Feature: f, Spec: s, Enabled: g.enabled(f, s)})
	}
	return list
}

// String returns the settings, sorted by name, in the form that Set accepts.
func (g *Gates) String() string {
	if g == nil { // package flag calls String on zero values
		return ""
	}
	parts := make([]string, 0, len(g.set))
	for _, f := range slices.Sorted(maps.Keys(g.set)) {
		parts = append(parts, fmt.Sprintf("%s=%t", f, g.set[f]))
	}
	return strings.Join(parts, ",")
}

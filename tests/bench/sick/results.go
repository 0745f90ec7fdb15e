package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// figures are measured values, by name.
type figures map[string]float64

// Names of figures. Saved results contain them.
const (
	lost          = "lost s"
	lastBad       = "last bad s"
	failed        = "failed"
	lastFailed    = "last failed s"
	stale         = "stale s"
	lostLeases    = "lost leases"
	lockPause     = "lock pause s"
	twoHolders    = "two holders"
	rate          = "calls/s"
	leaderChanges = "leader changes"
	terms         = "terms"
	processor     = "CPU ms/s"
	machineBusy   = "machine busy %"
)

// counts are the figures of which the worst round is shown. A median would hide a rare event.
var counts = []string{failed, lostLeases, twoHolders, leaderChanges, terms}

// rows are the figures of a trial, by subject.
type rows map[string]figures

// Subjects of figures.
const (
	ownClient    = "own"    // coordd's client with all members
	etcdClient   = "etcd"   // etcd's client with all members
	pinnedClient = "pinned" // etcd's client with only the bystander
	localClient  = "local"  // etcd's client with only the sick member
	wholeCluster = "cluster"
)

var clientKinds = []string{ownClient, etcdClient, pinnedClient, localClient}

// result is the outcome of a trial, and one line of JSON in a file of results.
type result struct {
	Scenario, Server string
	Setup            setup
	Rows             rows
}

// setup is what the rounds of a series have in common.
type setup struct {
	Version, Hardware string
	Seconds           float64
}

// series is the rounds of one scenario on one server.
type series []result

// value returns the median of a figure or the highest value of a count, if it was measured.
func (s series) value(subject, figure string) (float64, bool) {
	var v []float64
	for _, r := range s {
		if x, ok := r.Rows[subject][figure]; ok {
			v = append(v, x)
		}
	}
	if len(v) == 0 {
		return 0, false
	}
	if slices.Contains(counts, figure) {
		return slices.Max(v), true
	}
	slices.Sort(v)
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2, true
}

// report is the merged results of runs.
type report map[seriesKey]series

type seriesKey struct{ scenario, server string }

// add adds a round. It drops the earlier rounds of that series if they had another setup.
func (p report) add(r result) {
	key := seriesKey{r.Scenario, r.Server}
	p[key] = append(slices.DeleteFunc(p[key], func(old result) bool { return old.Setup != r.Setup }), r)
}

// load adds the results in a file.
func (p report) load(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for lines := json.NewDecoder(bytes.NewReader(text)); ; {
		var r result
		err := lines.Decode(&r)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			_, err = parseScenario(r.Scenario)
		}
		if err != nil {
			return fmt.Errorf("cannot read the results in %s: %w", file, err)
		}
		p.add(r)
	}
}

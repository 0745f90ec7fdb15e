package main

import (
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/bench/embedded/probe"
)

// Of the three measurements, only the number of goroutines does not depend on the machine.
func TestOneRound(t *testing.T) {
	testenv.SkipLong(t)
	const maxGoroutines = 70
	results, err := run(t.Context(), options{
		rounds:  1,
		rest:    time.Second,
		peerURL: "http://127.0.0.1:0",
		dir:     t.TempDir(),
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, system := range systems {
		for _, r := range rows {
			if median, _ := r.summarize(results[system]); median <= 0 {
				t.Errorf("%s: %s is %v", system, r.name, median)
			}
		}
	}
	if n := results["coordd"][0].Goroutines; n > maxGoroutines {
		t.Errorf("a member at rest has %d goroutines, want at most %d", n, maxGoroutines)
	}
}

func TestTableHasRatiosOfMedians(t *testing.T) {
	var table strings.Builder
	printTable(&table,
		[]probe.Result{{Goroutines: 90}, {Goroutines: 50}, {Goroutines: 60}},
		[]probe.Result{{Goroutines: 20}, {Goroutines: 40}})
	if want := "| goroutines at rest ↓ | 60 (50–90) | 30 (20–40) | 2.00 |"; !strings.Contains(table.String(), want) {
		t.Errorf("the table lacks %q:\n%s", want, &table)
	}
}

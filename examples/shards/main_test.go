package main

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/embed/coorddtest"
)

func TestAllShardsContinueInAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coorddtest.Start(t, 3)
		for i := range 3 {
			go serve(t.Context(), cluster.Node(i).Client())
		}
		time.Sleep(5 * time.Second)
		cluster.Isolate(0)
		time.Sleep(30 * time.Second) // for an election, and the end of the session
		totals := typed.NewMap[int](cluster.Node(1).Client(), "totals/")
		before, _ := totals.All(t.Context())
		time.Sleep(10 * time.Second)
		after, err := totals.All(t.Context())
		for shard := range 16 {
			key := strconv.Itoa(shard)
			if added := after[key] - before[key]; added < 9 || added > 11 {
				t.Errorf("shard %d has added %d in 10 s, error %v", shard, added, err)
			}
		}
	})
}

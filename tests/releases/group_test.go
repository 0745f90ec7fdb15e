package releases

import (
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// Instances of the last release and of this one agree on shares and counts, and the fence admits no former owner.
func TestGroupOfTwoReleases(t *testing.T) {
	build := func(source string) string {
		program, file := filepath.Join(t.TempDir(), "instance"), must.Get(filepath.Abs("testdata/instance/main.go"))(t)
		must.Get(output(source, "go", "build", "-trimpath", "-buildvcs=false", "-o", program, file))(t)
		return program
	}
	old, current := build(previous.source(t)), build(root)
	members := cluster.New(t, 1)
	c, ctx := members.Native(t), t.Context()
	start := func(program, count, name string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, program, members.Endpoints()[0], count, name)
		must.OK(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // it was killed
		return cmd
	}
	await := func(want map[string]int) {
		t.Helper()
		cluster.Eventually(t, limit, func() error {
			all, err := group.New[string](c, "g", nil).Instances(ctx)
			got := map[string]int{}
			for _, in := range all {
				got[in.Record] += len(in.Shards)
			}
			if err == nil && !maps.Equal(got, want) {
				return fmt.Errorf("got the shares %v, want %v", got, want)
			}
			return err
		})
	}
	start(old, "12", "old")
	start(current, "12", "new")
	await(map[string]int{"old": 6, "new": 6})
	for _, program := range []string{current, current, old} {
		cmd := start(program, "12", "panics")
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 2 {
			t.Fatalf("got %v, want a panic", err)
		}
	}
	start(current, "12", "fails")
	await(map[string]int{"old": 4, "new": 4, "fails": 4})
	for range 2 {
		start(old, "16", "old 16")
		start(current, "16", "new 16")
	}
	await(map[string]int{"old": 0, "new": 0, "fails": 0, "old 16": 8, "new 16": 8})

	must.Get(c.Put(ctx, "data/end", ""))(t)
	byShard, byCount := map[string]int64{}, map[int]int64{} // the highest tokens
	for w := c.Watch(ctx, "data/", client.WithPrefix(), client.WithRev(1)); ; {
		for _, e := range must.Get(w.Next(ctx))(t).Events {
			key, count, token := string(e.Kv.Key), 0, int64(0)
			if key == "data/end" {
				if len(byShard) < 12 {
					t.Errorf("only these shards have written: %v", byShard)
				}
				return
			}
			must.Get(fmt.Sscan(string(e.Kv.Value), &count, &token))(t)
			if token < max(byShard[key], byCount[12+16-count]) {
				t.Fatalf("the fence has admitted a former owner: %v", e.Kv)
			}
			byShard[key], byCount[count] = token, max(byCount[count], token)
		}
	}
}

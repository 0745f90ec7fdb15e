package releases

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// mix is a member, and programs of the last release and of this one that share its recipes.
type mix struct {
	*testing.T
	c            *client.Client
	endpoint     string
	old, current string
}

// Programs of the last release and of this one share queues, barriers and locks, at a member of either release.
func TestRecipesOfTwoReleases(t *testing.T) {
	build := func(source string) string {
		program, file := filepath.Join(t.TempDir(), "recipes"), must.Get(filepath.Abs("testdata/recipes/main.go"))(t)
		must.Get(output(source, "go", "build", "-trimpath", "-buildvcs=false", "-o", program, file))(t)
		return program
	}
	old, current := build(previous.source(t)), build(root)
	for release, server := range map[string]string{"previous": previous.program(t), "current": cluster.Program(t)} {
		for name, test := range map[string]func(mix){
			"jobs":    mix.testJobs,
			"failed":  mix.testFailedJobs,
			"queues":  mix.testQueues,
			"lock":    mix.testLock,
			"barrier": mix.testBarrier,
		} {
			t.Run(release+"/"+name, func(t *testing.T) {
				members := cluster.PrepareWith(t, 1, func(m *cluster.Member) { m.Use(server) })
				members.Start(t)
				test(mix{t, members.Native(t), members.Endpoints()[0], old, current})
			})
		}
	}
}

func (m mix) start(program, role, name string) *exec.Cmd {
	cmd := exec.CommandContext(m.Context(), program, m.endpoint, role, name)
	cmd.Stderr = os.Stderr
	must.OK(m, cmd.Start())
	m.Cleanup(func() { _ = cmd.Wait() }) // it was killed
	return cmd
}

func (m mix) produce(program, name string) { must.OK(m, m.start(program, "produce", name).Wait()) }

func kill(cmd *exec.Cmd) {
	_ = cmd.Process.Kill() // Wait returns in any case
	_ = cmd.Wait()
}

// expire ends the sessions of a killed process.
func (m mix) expire(name string) {
	for _, kv := range m.await("sessions/"+name+"/", 1) {
		must.Get(m.c.Revoke(m.Context(), client.LeaseID(kv.Lease)))(m)
	}
}

// await returns the keys with a prefix when there are at least n.
func (m mix) await(prefix string, n int) (kvs []*kvpb.KeyValue) {
	m.Helper()
	cluster.Eventually(m, limit, func() error {
		if kvs = must.Get(m.c.Get(m.Context(), prefix, client.WithPrefix()))(m).Kvs; len(kvs) < n {
			return fmt.Errorf("%d keys below %s, want %d", len(kvs), prefix, n)
		}
		return nil
	})
	return kvs
}

// awaitOnce is like await, and checks that each key was written once.
func (m mix) awaitOnce(prefix string, n int) []*kvpb.KeyValue {
	m.Helper()
	kvs := m.await(prefix, n)
	for _, kv := range kvs {
		if kv.Version != 1 {
			m.Errorf("%s was written %d times", kv.Key, kv.Version)
		}
	}
	return kvs
}

func (m mix) testJobs() {
	// Dead workers are at the front of the line, and a worker of the last release dies with its jobs.
	dead := m.start(m.current, "work", "dead")
	m.await("jobs/idle/", 3)
	kill(dead)
	stuck := m.start(m.old, "work", "stuck")
	m.produce(m.current, "a")
	m.await("jobs/claims/", 3)
	m.start(m.current, "work", "new")
	m.awaitOnce("log/jobs/", 17)
	kill(stuck)
	m.expire("stuck")
	m.awaitOnce("log/jobs/", 20)

	m.produce(m.old, "b")
	m.awaitOnce("log/jobs/", 40)
	old := m.start(m.old, "work", "old")
	m.await("sessions/old/", 3)
	m.produce(m.old, "c")
	m.produce(m.current, "d")
	kill(old)
	m.expire("old")
	m.awaitOnce("log/jobs/", 80)
}

// Workers of the last release leave paused jobs and those that are set aside alone, and finish both kinds afterwards.
func (m mix) testFailedJobs() {
	q := recipe.NewJobQueue(m.c, "jobs")
	failAll := func(attempts int64) {
		ctx, stop := context.WithCancel(m.Context())
		defer stop()
		failed := 0
		policy := recipe.RetryPolicy{Attempts: attempts, Pause: time.Hour, Report: func(error) {
			if failed++; failed == 20 {
				stop()
			}
		}}
		fail := func(context.Context, *recipe.Job) error { return errors.New("bad job") }
		if err := q.Serve(ctx, policy, fail, concurrency.WithTTL(time.Hour)); !errors.Is(err, context.Canceled) {
			m.Fatal(err)
		}
	}
	m.produce(m.old, "aside")
	failAll(1)
	m.produce(m.old, "paused")
	failAll(2)
	m.start(m.old, "work", "old")
	m.produce(m.old, "good")
	m.awaitOnce("log/jobs/good", 20)
	if done := m.await("log/jobs/", 20); len(done) != 20 {
		m.Fatalf("failed jobs have run: %v", done)
	}

	for _, claim := range m.await("jobs/claims/", 20) {
		must.Get(m.c.Delete(m.Context(), string(claim.Key)))(m) // as at the end of the pause
	}
	for job, err := range q.Aside(m.Context()) {
		must.OK(m, err)
		must.OK(m, q.Retry(m.Context(), job.ID))
	}
	m.awaitOnce("log/jobs/", 60)
	for _, kv := range m.await("jobs/", 0) {
		if !bytes.HasPrefix(kv.Key, []byte("jobs/idle/")) {
			m.Errorf("the key %s is left", kv.Key)
		}
	}
}

func (m mix) testQueues() {
	for i, program := range []string{m.current, m.old, m.current, m.old} {
		m.produce(program, fmt.Sprint(i))
	}
	for i, program := range []string{m.current, m.old, m.current} {
		m.start(program, "consume", fmt.Sprint(i))
	}
	m.produce(m.old, "4")
	m.await("log/plain/", 100)
	m.produce(m.current, "5") // for consumers that wait
	for _, queue := range []string{"log/plain/", "log/ranked/"} {
		last := map[string]int64{}
		for _, kv := range m.awaitOnce(queue, 120) {
			if kv.ModRevision < last[string(kv.Value)] {
				m.Errorf("consumer %s has got %s too early", kv.Value, kv.Key)
			}
			last[string(kv.Value)] = kv.ModRevision
		}
	}
}

func (m mix) testLock() {
	dead := m.start(m.current, "lock", "dead")
	old, current := m.start(m.old, "lock", "old"), m.start(m.current, "lock", "new")
	m.await("log/lock/dead/write/", 3)
	m.await("sessions/dead/", 11)
	kill(dead)
	m.expire("dead")
	for _, name := range []string{"old", "new"} {
		prefix := "log/lock/" + name + "/write/"
		m.await(prefix, len(m.await(prefix, 1))+5)
	}
	kill(old)
	kill(current)
	for _, turn := range m.await("log/lock/", 1) {
		queue := must.Get(m.c.Get(m.Context(), "lock/", client.WithPrefix(), client.WithRev(turn.ModRevision),
			client.WithSort(client.SortByCreateRevision, client.SortAscend)))(m)
		// A request of the killed process may have arrived after the end of its sessions. Its key is then missing.
		own := slices.IndexFunc(queue.Kvs, func(kv *kvpb.KeyValue) bool { return bytes.Equal(kv.Key, turn.Value) })
		for _, kv := range queue.Kvs[:max(own, 0)] {
			if string(kv.Value) != lockpb.ModeShared || strings.Contains(string(turn.Key), "/write/") {
				m.Fatalf("%s has held the lock behind %s", turn.Key, kv.Key)
			}
		}
	}
}

func (m mix) testBarrier() {
	m.start(m.old, "meet", "old")
	m.start(m.current, "meet", "new")
	const rounds = 30
	all := m.await("log/meet/", rounds+1)
	for i, kv := range all[:rounds] {
		if kv.Version != 4 || kv.ModRevision > all[i+1].CreateRevision {
			m.Errorf("round %d has had %d sessions, or has not ended before the next", i, kv.Version)
		}
	}
}

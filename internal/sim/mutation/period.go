package mutation

// periodMutations returns bugs of jobs that run once per period. The tests of their packages find them.
func periodMutations() []Mutation {
	const rule, job, record = "internal/base/period/period.go", "client/concurrency/job.go", "client/concurrency/lastrun.go"
	return []Mutation{
		{"period-allow-no-early-caller", rule, "allowed := next.Sub(now), slack", "allowed := next.Sub(now), 0*slack"},
		{"period-keep-a-rhythm-at-the-edge", rule, "if early > 0 && last.State", "if early > slack && last.State"},
		{"period-make-up-missed-runs", rule, " || early < -c.Period/2:", ":"},
		{"period-believe-a-record-from-the-future", rule, "early > allowed && !fromFuture:", "early > allowed:"},
		{"period-shrink-for-frequent-callers", job, "last.Polled = true", "last.Polled = false"},
		{"period-count-a-run-at-its-start", job, "State: period.Started,", "State: period.Succeeded,"},
		{"period-count-a-failure", job, "if t.failure == nil {", "if t.ran {"},
		{"period-run-again-after-waiting", job, "waited := last.mod > k.rev", "waited := last.mod < 0"},
		{"period-believe-a-clock-that-jumps", job, "last.resting, last.now)", "false, last.now)"},
		{"period-record-without-the-fence", record, "If(r.owner.exists(), client.ModRevision(r.key()).Equal(r.mod))", "If()"},
		{"period-use-the-local-clock", record, "return times[0].Time.UTC(), nil", "return time.Now(), nil"},
	}
}

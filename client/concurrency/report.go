package concurrency

import (
	"sync"
	"time"

	"go.uber.org/zap"
)

// WithReport sets a function for the problems that no call returns, because the call goes on:
//
//   - a key that blocks a lock or an election, and belongs to no holder
//   - a job that has waited for its lock for more than a period
//   - the failed and abandoned runs of [Every]
//
// Without it, they are warnings for the logger of [client.WithLogger], if the client has one. Several goroutines may
// call report at the same time, and it must return soon.
func WithReport(report func(error)) SessionOption {
	return func(c *sessionConfig) {
		if report != nil {
			c.report = report
		}
	}
}

// reporter receives the problems of [WithReport]. It is nil if nobody would see them.
type reporter func(error)

func logReporter(log *zap.Logger) reporter {
	if !log.Core().Enabled(zap.WarnLevel) {
		return nil
	}
	return func(err error) { log.Warn("a lock, election or job has a problem", zap.String("problem", err.Error())) }
}

func (r reporter) send(err error) {
	if r != nil {
		r(err)
	}
}

// after calls f in another goroutine after a time. stop prevents that call, or waits until it has returned.
func after(d time.Duration, f func()) (stop func()) {
	var once sync.Once
	timer := time.AfterFunc(d, func() { once.Do(f) })
	return func() {
		timer.Stop()
		once.Do(func() {})
	}
}

package rpc

import (
	"context"
	"errors"
	"math"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"google.golang.org/grpc/peer"

	"github.com/coordd/coordd/pkg/budget"
)

// newAnswers returns the memory for responses, and registers its metrics.
func newAnswers(cfg *Config, steps *budget.Steps) (*budget.Budget, error) {
	limits := answerLimits(cfg)
	limits.Client = cfg.reader
	limits.Steps = steps
	b := budget.New(limits)
	return b, registerBudget(cfg.Registerer, b)
}

func answerLimits(cfg *Config) budget.Config {
	limits := budget.Config{Call: int64(cfg.MaxResponseBytes), All: int64(cfg.MaxAllResponseBytes)}
	if limits.Call == 0 {
		limits.Call = min(128<<20, limits.All)
		limits.Oversized = math.MaxInt32 // the largest message of gRPC
		if memory := cfg.MemoryBytes; memory > 0 {
			limits.Call = min(limits.Call, memory/10)
			limits.Oversized = max(min(limits.Oversized, memory-min(memory/10*7, 768<<20)), limits.Call)
		}
	}
	return limits
}

// reader returns the client for the budget of responses. Its Disconnect closes the connection of
// the call.
func (c *Config) reader(ctx context.Context) budget.Client {
	who := budget.Client{Key: clientName(ctx)}
	if p, ok := peer.FromContext(ctx); ok {
		if a, ok := p.Addr.(clientAddr); ok {
			who.Disconnect = func() {
				c.Logger.Warn("disconnecting a client that reads a large response too slowly, because other reads wait for the memory",
					zap.String("client", who.Key),
					zap.Stringer("remote", a),
					zap.String("next-step", "look for a suspended client or a slow network; if memory is left, increase --max-all-response-bytes"))
				_ = a.close() // fails if the client has closed it
			}
		}
	}
	return who
}

// registerBudget registers the metrics of the memory for responses.
func registerBudget(to prometheus.Registerer, b *budget.Budget) error {
	gauge := func(name, help string, value func(budget.Stats) float64) error {
		return to.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help},
			func() float64 { return value(b.Stats()) }))
	}
	counter := func(name, help string, value func(budget.Stats) float64) error {
		return to.Register(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return value(b.Stats()) }))
	}
	return registered(errors.Join(
		gauge("coordd_responses_bytes", "Memory of large responses that are being built or sent, in bytes.",
			func(s budget.Stats) float64 { return float64(s.Held) }),
		gauge("coordd_responses_waiting", "Number of large reads that wait for memory.",
			func(s budget.Stats) float64 { return float64(s.Waiting) }),
		counter("coordd_responses_waits_total", "Number of times that a large read had to wait for memory.",
			func(s budget.Stats) float64 { return float64(s.Waits) }),
		counter("coordd_slow_readers_disconnected_total",
			"Number of clients disconnected because they read a large response too slowly while other reads waited.",
			func(s budget.Stats) float64 { return float64(s.Disconnected) }),
	))
}

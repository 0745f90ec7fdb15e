// Package probe is the common part of the two programs that the benchmark of embedding runs.
package probe

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"time"

	"github.com/coordd/coordd/tests/bench/internal/host"
)

// Settings are all that differs from the defaults of a member.
type Settings struct {
	Dir       string
	ClientURL string
	PeerURL   string
}

// Start starts a member, and writes one key with a client in the same process.
type Start func(context.Context, Settings) (stop func() error, err error)

// Result has the measurements of one process.
type Result struct {
	// FirstPut is the time from the beginning of the start to the response of the put.
	FirstPut   time.Duration
	Goroutines int
	// AnonymousKiB is the resident memory of the whole process, without mapped files.
	AnonymousKiB int
}

// Main measures one member, and prints the Result as JSON.
func Main(start Start) {
	s := Settings{ClientURL: "http://127.0.0.1:0"}
	flag.StringVar(&s.Dir, "dir", "", "data directory")
	flag.StringVar(&s.PeerURL, "peer-url", "http://127.0.0.1:0", "URL for other members")
	rest := flag.Duration("rest", 0, "time between the put and the measurements at rest")
	flag.Parse()
	result, err := measure(start, s, *rest)
	if err != nil {
		log.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}

func measure(start Start, s Settings, rest time.Duration) (Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	begin := time.Now()
	stop, err := start(ctx, s)
	if err != nil {
		return Result{}, err
	}
	result := Result{FirstPut: time.Since(begin)}
	<-time.After(rest)
	result.Goroutines = runtime.NumGoroutine()
	if _, err = fmt.Sscan(host.ProcValue("/proc/self/status", "RssAnon"), &result.AnonymousKiB); err != nil {
		err = fmt.Errorf("cannot read RssAnon in /proc/self/status, which needs Linux: %w", err)
	}
	return result, errors.Join(err, stop())
}

package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"
)

// series runs seeds, each in a process of its own, several at once, and adds up their results. If a
// process crashes or hangs, only its seed fails.
type series struct {
	first   uint64
	count   int           // largest number of seeds
	budget  time.Duration // time after which no further seed starts; 0 means no limit
	goOn    bool          // continue after a failure instead of stopping all processes
	partial bool          // the seeds run only some drills, so they cannot reach all rare combinations
	atOnce  int
	limit   time.Duration // a process ends itself after this time, or is killed a little later
	process func(seed uint64, dir string) *exec.Cmd
	begin   time.Time
	stop    context.CancelFunc // stops all processes

	mu      sync.Mutex // guards the fields below
	out     io.Writer
	started int
	done    int
	failed  []uint64
	sum     Stats
}

// seedResult is the result that a process leaves in its directory, in the file resultName.
type seedResult struct {
	Stats  Stats
	Broken bool
}

// coveringSeeds is the number of successive seeds that must reach all rare combinations. The number of a seed selects
// its drill, so several of them aim at each combination.
const coveringSeeds = 120

const resultName = "counted.json"

// grace is the time that a process has after its limit to print where it hangs.
const grace = 30 * time.Second

// run runs all seeds. It reports whether there was at least one, all have passed, and ctx has not
// ended. The last line of the output is a summary.
func (s *series) run(ctx context.Context) bool {
	s.begin = time.Now()
	work, stop := context.WithCancel(ctx)
	defer stop()
	s.stop = stop
	s.printf("seeds from %d on, %d at most, %d at once", s.first, s.count, s.atOnce)
	var wg sync.WaitGroup
	for range s.atOnce {
		wg.Go(func() {
			for seed, ok := s.next(work); ok; seed, ok = s.next(work) {
				s.runSeed(work, seed)
			}
		})
	}
	ended := make(chan struct{})
	go func() { wg.Wait(); close(ended) }()
	s.report(ended)
	return s.end(ctx)
}

// report prints the progress every minute.
func (s *series) report(ended <-chan struct{}) {
	minute := time.NewTicker(time.Minute)
	defer minute.Stop()
	for {
		select {
		case <-ended:
			return
		case <-minute.C:
			s.printf("%s", s.progress(time.Since(s.begin)))
		}
	}
}

// progress returns a line with the number of finished seeds and the estimated remaining time.
func (s *series) progress(took time.Duration) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	line := fmt.Sprintf("after %v: %d of %d seeds, %d failed, %.1f seeds/s", took.Round(time.Second), s.done, s.count, len(s.failed), float64(s.done)/took.Seconds())
	if s.done == 0 {
		return line
	}
	left := took / time.Duration(s.done) * time.Duration(s.count-s.done)
	if s.budget > 0 {
		left = max(0, min(left, s.budget-took))
	}
	return fmt.Sprintf("%s, about %v left", line, left.Round(time.Second))
}

// next returns the next seed. ok is false if there is none, or no time is left.
func (s *series) next(ctx context.Context) (seed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	late := s.budget > 0 && time.Since(s.begin) >= s.budget
	if s.started >= s.count || late || ctx.Err() != nil {
		return 0, false
	}
	s.started++
	return s.first + uint64(s.started-1), true
}

// runSeed runs one seed until it ends or ctx does.
func (s *series) runSeed(ctx context.Context, seed uint64) {
	dir, remove, err := TempDir()
	if err != nil {
		s.record(seed, seedResult{}, nil, err)
		return
	}
	defer remove()
	text, err := runProcess(ctx, s.limit+grace, s.process(seed, dir))
	c, readErr := readResult(dir)
	if ctx.Err() != nil && !c.Broken {
		// The process was stopped, so the seed has neither failed nor passed.
		return
	}
	if err == nil {
		err = readErr // the process passed without running a seed
	}
	s.record(seed, c, text, err)
}

func readResult(dir string) (c seedResult, err error) {
	data, err := os.ReadFile(filepath.Join(dir, resultName))
	if err != nil {
		return c, err
	}
	return c, json.Unmarshal(data, &c)
}

// runProcess runs a process and returns its output. It kills the process when limit is over or ctx
// ends.
func runProcess(ctx context.Context, limit time.Duration, cmd *exec.Cmd) (_ []byte, err error) {
	var text bytes.Buffer
	cmd.Stdout, cmd.Stderr = &text, &text
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	late := time.NewTimer(limit)
	defer late.Stop()
	select {
	case err = <-ended:
	case <-ctx.Done():
		err = errors.Join(ctx.Err(), cmd.Process.Kill(), <-ended)
	case <-late.C:
		err = errors.Join(fmt.Errorf("still running after %v", limit), cmd.Process.Kill(), <-ended)
	}
	return text.Bytes(), err
}

// record records the result of a seed, and prints the output of its process if the seed failed.
func (s *series) record(seed uint64, c seedResult, text []byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done++
	s.sum.Add(c.Stats)
	if err != nil {
		s.failed = append(s.failed, seed)
		if !s.goOn {
			s.stop()
		}
		fmt.Fprintf(s.out, "seed %d failed: %v\n%s\nto repeat it, with the same SIMFLAGS: make sim SEED=%d N=1\n", seed, err, bytes.TrimSpace(text), seed)
	}
}

// end prints the summary. A series that was interrupted has not passed.
func (s *series) end(ctx context.Context) (passed bool) {
	if ctx.Err() != nil {
		s.printf("interrupted")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, "counts: %+v\n", s.sum)
	covered := s.partial || s.done < coveringSeeds || len(s.sum.Rare.Missing()) == 0
	if !covered {
		fmt.Fprintf(s.out, "no seed has reached: %q\n", s.sum.Rare.Missing())
	}
	took := time.Since(s.begin)
	line := fmt.Sprintf("%d seeds from %d on in %v (%.1f/s): %.2f virtual hours, %d faults, %d operations, %d starts, %d failed", s.done, s.first,
		took.Round(time.Second), float64(s.done)/took.Seconds(), s.sum.Virtual.Hours(), s.sum.Faults, s.sum.Ops, s.sum.Starts, len(s.failed))
	if len(s.failed) > 0 {
		line = fmt.Sprint(line, ": ", s.failed)
	}
	fmt.Fprintln(s.out, line)
	return covered && s.done > 0 && len(s.failed) == 0 && ctx.Err() == nil
}

func (s *series) printf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, format+"\n", args...)
}

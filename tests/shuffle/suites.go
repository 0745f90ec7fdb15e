package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"golang.org/x/sync/errgroup"
)

// testsModule begins the patterns of the packages in the module tests.
const testsModule = "./tests/"

// suite is the compiled tests of one package.
type suite struct {
	name   string // a pattern for this package alone
	dir    string
	binary string
}

// compile writes the test binaries of all packages that have tests to a directory.
func compile(ctx context.Context, o options, binaries string) ([]suite, error) {
	suites, err := list(ctx, o)
	if err != nil {
		return nil, err
	}
	builds, ctx := errgroup.WithContext(ctx)
	builds.SetLimit(o.jobs)
	for i := range suites {
		s := &suites[i]
		s.binary = filepath.Join(binaries, fmt.Sprint(i), filepath.Base(s.dir)+".test")
		builds.Go(func() error {
			_, err := o.runGo(ctx, s.dir, "test", "-c", "-vet=off", "-ldflags=-s", "-o", s.binary)
			return err
		})
	}
	return suites, builds.Wait()
}

// list returns the packages with tests, each once, in the order of the patterns.
func list(ctx context.Context, o options) (suites []suite, err error) {
	root, err := filepath.Abs(o.root)
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for _, pattern := range o.patterns {
		module := root
		if rest, ok := strings.CutPrefix(pattern, testsModule); ok {
			module = filepath.Join(root, testsModule)
			pattern = "./" + rest
		}
		dirs, err := o.runGo(ctx, module, "list", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}", pattern)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(dirs) {
			if dir := strings.TrimSpace(line); !seen[dir] {
				seen[dir] = true
				suites = append(suites, suite{name: "." + strings.TrimPrefix(dir, root), dir: dir})
			}
		}
	}
	if len(suites) == 0 {
		return nil, fmt.Errorf("no package in %q has tests", o.patterns)
	}
	return suites, nil
}

// runGo runs the go command in a directory, and returns its standard output.
func (o options) runGo(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, o.goTool, args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("go %s in %s: %w\n%s", args[0], dir, err, exit.Stderr)
	}
	return string(out), err
}

// pass is one run of all suites.
type pass struct {
	options
	seed int64
	load string
	out  io.Writer
}

// run returns the number of suites that have failed. It reports each of them at once.
func (p pass) run(ctx context.Context, suites []suite) (failures int) {
	if p.load == "busy" {
		defer spin()()
	}
	var reporting sync.Mutex
	var running errgroup.Group
	running.SetLimit(p.jobs)
	for _, s := range suites {
		running.Go(func() error {
			if output, err := p.command(ctx, s).CombinedOutput(); err != nil && ctx.Err() == nil {
				reporting.Lock()
				defer reporting.Unlock()
				failures++
				p.report(s, output, err)
			}
			return nil
		})
	}
	_ = running.Wait() // no function returns an error
	return failures
}

// command returns the command for a suite, with the settings of make test.
func (p pass) command(ctx context.Context, s suite) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.binary,
		"-test.paniconexit0",
		"-test.timeout=20m",
		"-test.run="+p.only,
		fmt.Sprint("-test.parallel=", p.jobs),
		fmt.Sprint("-test.shuffle=", p.seed),
	)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Environ(), fmt.Sprint(testenv.SeedEnv, "=", p.seed), fmt.Sprint("RAPID_SEED=", p.seed))
	cmd.WaitDelay = time.Minute // a process that the tests have left behind may keep their output open
	if !strings.HasPrefix(s.name, testsModule) {
		cmd.Args = append(cmd.Args, "-test.short")
		cmd.Env = append(cmd.Env, "GOGC=400")
	}
	return cmd
}

var failureLine = regexp.MustCompile(`(?m)^(--- FAIL|panic|fatal error): .*`)

// report saves the output of a failed suite, and prints how to repeat it.
func (p pass) report(s suite, output []byte, failure error) {
	fmt.Fprintf(p.out, "FAIL %s: %v\n", s.name, failure)
	for _, line := range failureLine.FindAll(output, 10) {
		fmt.Fprintf(p.out, "  %s\n", line)
	}
	name := strings.ReplaceAll(strings.TrimPrefix(s.name, "./"), "/", "-")
	log, err := filepath.Abs(filepath.Join(p.logs, fmt.Sprintf("%d-%s-%s.log", p.seed, p.load, name)))
	if err = errors.Join(err, os.MkdirAll(p.logs, 0o777), os.WriteFile(log, output, 0o666)); err != nil {
		fmt.Fprintf(p.out, "%s  cannot save this output: %v\n", output, err)
	} else {
		fmt.Fprintf(p.out, "  output: %s\n", log)
	}
	fmt.Fprintf(p.out, "  repeat: make shuffle PACKAGES=%s SEED=%d LOAD=%s ROUNDS=1", s.name, p.seed, p.load)
	if p.only != "." {
		fmt.Fprintf(p.out, " ONLY='%s'", p.only)
	}
	fmt.Fprintln(p.out)
}

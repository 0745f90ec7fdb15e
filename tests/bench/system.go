package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// system is a server program together with a client.
type system struct {
	name    string // as given in -systems
	server  string // the name without the client
	title   string // in tables
	version string
	program string
	dial    func(addresses []string) (conn, error)
	only    []string // the workloads that it can run, or nil for all
	java    bool     // whether it needs a warm-up
	pages   bool     // whether its members serve metrics and profiles

	// configure sets the arguments of the members.
	configure func(r *run, c *cluster) error
	// prepare, if it is set, is called before a workload.
	prepare func(ctx context.Context, t *trial) error
	// ask returns an error if the member does not serve.
	ask func(ctx context.Context, m *member) error
	// leads reports whether the member is the leader.
	leads func(ctx context.Context, m *member) bool
}

// missingError says how to get the programs of a system.
type missingError string

func (e missingError) Error() string { return string(e) }

// provide finds or builds the programs of the systems. It leaves out systems that are not installed.
func (r *run) provide(ctx context.Context) ([]*system, error) {
	var all []*system
	servers := map[string]system{}
	for i, name := range r.systems {
		if slices.Contains(r.systems[:i], name) {
			return nil, fmt.Errorf("-systems contains %s twice", name)
		}
		server, client, _ := strings.Cut(name, ":")
		dial := map[string]func([]string) (conn, error){"coordd": dialCoordd, "etcd": dialEtcd}[client]
		if client != "" && (dial == nil || server == "zookeeper") {
			return nil, fmt.Errorf("%s has no client %q; see -help", server, client)
		}
		s, ok := servers[server]
		if !ok {
			var err error
			if s, err = r.provideServer(ctx, server); errors.As(err, new(missingError)) {
				fmt.Fprintf(r.out, "%s is left out: %v.\n\n", name, err)
				continue
			} else if err != nil {
				return nil, err
			}
			servers[server] = s
		}
		s.name, s.server = name, server
		if dial != nil {
			s.dial, s.title = dial, fmt.Sprintf("%s, %s's client", s.title, client)
		}
		all = append(all, &s)
	}
	if len(all) == 0 {
		return nil, errors.New("none of the systems is installed")
	}
	return all, nil
}

// provideServer returns the system of a server with its default client.
func (r *run) provideServer(ctx context.Context, server string) (s system, err error) {
	s = system{title: server, version: server, dial: dialEtcd, pages: true, configure: configureFlags, ask: askRange, leads: leadsRaft}
	switch {
	case server == "zookeeper":
		return provideZooKeeper(ctx)
	case server == "floor":
		s.only, s.pages, s.configure = floorWorkloads, false, configureFloor
		s.program, err = os.Executable()
	case server == archiving:
		s.dial, s.configure, s.program = dialCoordd, configureArchive, filepath.Join(r.scratch, "coordd-"+server)
		s.version, err = r.build(ctx, "coordd", s.program)
	case server == withQuotas:
		s.dial, s.prepare, s.program = dialCoordd, setQuotas, filepath.Join(r.scratch, "coordd-"+server)
		s.version, err = r.build(ctx, "coordd", s.program)
	case server == "etcd":
		dir := cmp.Or(os.Getenv("COORDD_TEST_PROGRAMS"), filepath.Join(os.Getenv("HOME"), ".cache", "coordd-test"))
		if s.program, err = exec.LookPath(filepath.Join(dir, "etcd-3.7", "bin", "etcd")); err != nil {
			return s, missingError(`install it with "bash .ci/programs etcd-3.7"`)
		}
		s.version, err = output(ctx, "", s.program, "--version")
		s.version = "etcd " + versionNumber.FindString(s.version)
	case strings.Contains(server, "/"):
		s.program, err = exec.LookPath(server)
	default:
		s.dial, s.program = dialCoordd, filepath.Join(r.scratch, "coordd-"+server)
		s.version, err = r.build(ctx, server, s.program)
	}
	return s, err
}

var (
	versionNumber = regexp.MustCompile(`\d+\.\d+\.\d+`)
	commitHash    = regexp.MustCompile(`^[0-9a-f]{7,40}$`)
)

// build builds this checkout or a commit, and returns its version.
func (r *run) build(ctx context.Context, server, program string) (version string, err error) {
	root, err := output(ctx, "", "go", "list", "-m", "-f", "{{.Dir}}", "github.com/coordd/coordd")
	if err != nil {
		return "", fmt.Errorf("cannot find the checkout; run this program in its directory tests: %w", err)
	}
	if program, err = filepath.Abs(program); err != nil {
		return "", err
	}
	if server == "coordd" {
		fmt.Fprintln(r.log, "building this checkout")
		commit, _ := output(ctx, root, "git", "describe", "--always", "--dirty") // empty without git
		_, err = output(ctx, root, "go", "build", "-buildvcs=false", "-o", program, "./cmd/coordd")
		return strings.TrimSpace("coordd " + commit), err
	}
	commit, err := output(ctx, root, "git", "rev-parse", "--short", "--verify", "--end-of-options", server+"^{commit}")
	if err != nil && commitHash.MatchString(server) {
		return "", missingError(`it needs git and a clone with that commit, so run "git fetch --unshallow"`)
	} else if err != nil {
		return "", fmt.Errorf("%q is neither a system nor a commit; see -help", server)
	}
	fmt.Fprintln(r.log, "building", server)
	source := program + ".source"
	if err := os.Mkdir(source, 0o700); err != nil {
		return "", err
	}
	if _, err := output(ctx, root, "git", "archive", "-o", source+".tar", commit); err != nil {
		return "", err
	}
	if _, err := output(ctx, source, "tar", "-xf", source+".tar"); err != nil {
		return "", err
	}
	// With -trimpath, the build cache does not depend on the temporary directory.
	_, err = output(ctx, source, "go", "build", "-trimpath", "-buildvcs=false", "-o", program, "./cmd/coordd")
	return "coordd " + commit, err
}

// output runs a command in a directory, and returns its standard output.
func output(ctx context.Context, dir, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %q: %w\n%s", name, args, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

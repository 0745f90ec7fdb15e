// Package host provides the programs that benchmarks measure, and reads figures of this machine.
package host

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// MissingError says how to get the programs of a system.
type MissingError string

// Error returns the advice.
func (e MissingError) Error() string { return string(e) }

var (
	// VersionNumber matches a version such as 3.7.1.
	VersionNumber = regexp.MustCompile(`\d+\.\d+\.\d+`)
	commitHash    = regexp.MustCompile(`^[0-9a-f]{7,40}$`)
)

// Build builds a commit, or this checkout if server is "coordd", and returns its version.
func Build(ctx context.Context, log io.Writer, server, program string) (version string, err error) {
	root, err := Output(ctx, "", "go", "list", "-m", "-f", "{{.Dir}}", "github.com/coordd/coordd")
	if err != nil {
		return "", fmt.Errorf("cannot find the checkout; run this program in its directory tests: %w", err)
	}
	if program, err = filepath.Abs(program); err != nil {
		return "", err
	}
	if server == "coordd" {
		fmt.Fprintln(log, "building this checkout")
		commit, _ := Output(ctx, root, "git", "describe", "--always", "--dirty") // empty without git
		_, err = Output(ctx, root, "go", "build", "-buildvcs=false", "-o", program, "./cmd/coordd")
		return strings.TrimSpace("coordd " + commit), err
	}
	commit, err := Output(ctx, root, "git", "rev-parse", "--short", "--verify", "--end-of-options", server+"^{commit}")
	if err != nil && commitHash.MatchString(server) {
		return "", MissingError(`it needs git and a clone with that commit, so run "git fetch --unshallow"`)
	} else if err != nil {
		return "", fmt.Errorf("%q is neither a system nor a commit; see -help", server)
	}
	fmt.Fprintln(log, "building", server)
	source := program + ".source"
	if err := os.Mkdir(source, 0o700); err != nil {
		return "", err
	}
	if _, err := Output(ctx, root, "git", "archive", "-o", source+".tar", commit); err != nil {
		return "", err
	}
	if _, err := Output(ctx, source, "tar", "-xf", source+".tar"); err != nil {
		return "", err
	}
	// With -trimpath, the build cache does not depend on the temporary directory.
	_, err = Output(ctx, source, "go", "build", "-trimpath", "-buildvcs=false", "-o", program, "./cmd/coordd")
	return "coordd " + commit, err
}

// Output runs a command in a directory, and returns its standard output.
func Output(ctx context.Context, dir, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %q: %w\n%s", name, args, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// Etcd returns the installed program of etcd and its version.
func Etcd(ctx context.Context) (program, version string, err error) {
	dir := cmp.Or(os.Getenv("COORDD_TEST_PROGRAMS"), filepath.Join(os.Getenv("HOME"), ".cache", "coordd-test"))
	if program, err = exec.LookPath(filepath.Join(dir, "etcd-3.7", "bin", "etcd")); err != nil {
		return "", "", MissingError(`install it with "bash .ci/programs etcd-3.7"`)
	}
	version, err = Output(ctx, "", program, "--version")
	return program, "etcd " + VersionNumber.FindString(version), err
}

// FreeAddresses returns different addresses on which nobody listens.
func FreeAddresses(n int) (addresses []string, _ error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}

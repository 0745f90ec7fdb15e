package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/tests/bench/internal/host"
)

// system is a server program together with a client.
type system struct {
	name    string // as given in -systems
	server  string // the name without the client
	title   string // in tables
	version string
	program string
	dial    func(addresses []string, secure *tls.Config) (conn, error)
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

// provide finds or builds the programs of the systems. It leaves out systems that are not installed.
func (r *run) provide(ctx context.Context) ([]*system, error) {
	var all []*system
	servers := map[string]system{}
	for i, name := range r.systems {
		if slices.Contains(r.systems[:i], name) {
			return nil, fmt.Errorf("-systems contains %s twice", name)
		}
		server, client, _ := strings.Cut(name, ":")
		dial := map[string]func([]string, *tls.Config) (conn, error){"coordd": dialCoordd, "etcd": dialEtcd}[client]
		if client != "" && (dial == nil || server == "zookeeper") {
			return nil, fmt.Errorf("%s has no client %q; see -help", server, client)
		}
		s, ok := servers[server]
		if !ok {
			var err error
			if s, err = r.provideServer(ctx, server); errors.As(err, new(host.MissingError)) {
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
		s.title, s.version = "gRPC alone", "a server with constant answers"
		s.only, s.pages, s.configure = floorWorkloads, false, configureFloor
		s.program, err = os.Executable()
	case server == archiving:
		s.dial, s.configure, s.program = dialCoordd, configureArchive, filepath.Join(r.scratch, "coordd-"+server)
		s.version, err = host.Build(ctx, r.log, "coordd", s.program)
	case server == withQuotas:
		s.dial, s.prepare, s.program = dialCoordd, setQuotas, filepath.Join(r.scratch, "coordd-"+server)
		s.version, err = host.Build(ctx, r.log, "coordd", s.program)
	case server == withSecret:
		s.only, s.configure, s.prepare = secureWorkloads, configureSecret, issueCredentials
		s.dial, s.program = dialCoordd, filepath.Join(r.scratch, "coordd-"+server)
		s.version, err = host.Build(ctx, r.log, "coordd", s.program)
	case server == etcdWithTLS:
		s.only, s.configure, s.prepare = secureWorkloads, configureCertificates, enableAuth
		s.program, s.version, err = host.Etcd(ctx)
	case server == "etcd":
		s.program, s.version, err = host.Etcd(ctx)
	case strings.Contains(server, "/"):
		s.program, err = exec.LookPath(server)
	default:
		s.dial, s.program = dialCoordd, filepath.Join(r.scratch, "coordd-"+server)
		s.version, err = host.Build(ctx, r.log, server, s.program)
	}
	return s, err
}

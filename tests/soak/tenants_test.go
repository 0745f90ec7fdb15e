//go:build linux

package soak

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/hosts"
)

// stayLimit is the time after which a tenant gives up.
const stayLimit = 10 * time.Second

// tenants creates one tenant after another. A fault may fail their calls, but a wrong answer fails the test.
type tenants struct {
	t     *testing.T
	d     *hosts.Deployment
	admin *client.Client
	dir   string // has the folders of credentials

	created int
	served  map[login]int // counts the tenants whose calls have all succeeded
	lastErr error         // tells why a tenant was not served
}

type login string

const (
	withPassword    login = "a password"
	withCertificate login = "a certificate"
)

type tenant struct {
	name   string // names the user and the role
	prefix string
	login  login
	route  *hosts.Route
}

func newTenants(t *testing.T, d *hosts.Deployment) *tenants {
	return &tenants{
		t:      t,
		d:      d,
		admin:  d.Routes[0].Native,
		dir:    t.TempDir(),
		served: map[login]int{},
	}
}

func (s *tenants) next() tenant {
	s.created++
	name := fmt.Sprint("tenant", s.created)
	n := tenant{
		name:   name,
		prefix: name + "/",
		login:  withPassword,
		route:  s.d.Routes[s.created%len(s.d.Routes)],
	}
	if s.created%4 == 0 {
		n.login = withCertificate
	}
	return n
}

// comeAndGo runs the whole life of a tenant.
func (s *tenants) comeAndGo() {
	ctx, cancel := context.WithTimeout(s.t.Context(), stayLimit)
	defer cancel()
	n := s.next()
	c, err := s.create(ctx, n, n.route.Endpoints)
	if err == nil {
		err = s.work(ctx, n, c)
		_ = c.Close() // leaves the watch, the lease and the lock to the cluster, as a crash does
	}
	if err == nil {
		s.served[n.login]++
	} else {
		s.lastErr = err
	}
	if err := cluster.Poll(s.t.Context(), 2*hosts.ResumeLimit, func() error { return s.remove(n) }); err != nil {
		s.t.Errorf("cannot remove %s: %v", n.name, err)
	}
}

// comeAndStay is a deliberate leak. The survivor must keep the connection, the series of the quota, and a
// watch with a long key.
func (s *tenants) comeAndStay() {
	ctx, cancel := context.WithTimeout(s.t.Context(), hosts.ResumeLimit)
	defer cancel()
	n := s.next()
	c, err := s.create(ctx, n, s.d.Site.Cluster.Endpoints(0))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	watch := c.Watch(s.t.Context(), n.prefix+strings.Repeat("k", 1<<20), client.WithCreatedNotify())
	if _, err := watch.Next(ctx); err != nil {
		s.t.Fatal(err)
	}
}

// create creates a tenant, and returns its client.
func (s *tenants) create(ctx context.Context, n tenant, endpoints []string) (*client.Client, error) {
	if _, err := s.admin.SetQuota(ctx, n.prefix, client.QuotaLimits{Keys: 100, Bytes: client.NoLimit}); err != nil {
		return nil, err
	}
	if n.login == withCertificate {
		folder := filepath.Join(s.dir, n.name)
		cmd := n.route.Command(ctx, "credentials", n.name, "--prefix", n.prefix, "--out", folder, "--secret-file", s.d.SecretFile)
		cmd.Env = append(cmd.Env, "COORDD_CREDENTIALS=")
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%w: %s", err, out)
		}
		return client.New(endpoints, client.WithCredentialsDir(folder))
	}
	users := s.admin.Users()
	password := "password of " + n.name
	err := errors.Join(
		errorOf(users.Add(ctx, n.name, password)),
		errorOf(users.AddRole(ctx, n.name)),
		errorOf(users.Grant(ctx, n.name, client.PermitReadWrite, n.prefix, client.WithPrefix())),
		errorOf(users.GrantRole(ctx, n.name, n.name)),
	)
	if err != nil {
		return nil, err
	}
	// The members require some certificate, but the login decides who the user is.
	return client.New(endpoints, client.WithTLS(s.d.Site.Cluster.TLS), client.WithCredentials(n.name, password))
}

// work makes the calls of a tenant, and checks the answers.
func (s *tenants) work(ctx context.Context, n tenant, c *client.Client) error {
	key := n.prefix + "config"
	put, err := c.Put(ctx, key, n.name)
	if err != nil {
		return err
	}
	got, err := c.Get(ctx, n.prefix, client.WithPrefix())
	if err != nil {
		return err
	}
	if len(got.Kvs) != 1 || string(got.Kvs[0].Value) != n.name || got.Kvs[0].Version != 1 {
		s.t.Errorf("%s has written one key once, and reads %v", n.name, got.Kvs)
	}
	watched, err := c.Watch(ctx, key, client.WithRev(put.Header.Revision)).Next(ctx)
	if err != nil {
		return err
	}
	if len(watched.Events) != 1 || watched.Events[0].Kv.ModRevision != put.Header.Revision {
		s.t.Errorf("%s has written revision %d, and its watch has %v", n.name, put.Header.Revision, watched.Events)
	}
	if _, err := c.Put(ctx, "forbidden", ""); err == nil {
		s.t.Errorf("%s can write outside its prefix", n.name)
	}
	if _, err := c.Put(ctx, n.prefix+"service", "", client.WithTTL(5*time.Second)); err != nil {
		return err
	}
	session, err := concurrency.NewSession(ctx, c)
	if err != nil {
		return err
	}
	defer session.Orphan()
	return concurrency.NewMutex(session, n.prefix+"lock").Lock(ctx)
}

// remove deletes what exists of a tenant.
func (s *tenants) remove(n tenant) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), stayLimit)
	defer cancel()
	users := s.admin.Users()
	if _, err := users.Delete(ctx, n.name); err != nil && !errors.Is(err, errs.ErrUserNotFound) {
		return err
	}
	if _, err := users.DeleteRole(ctx, n.name); err != nil && !errors.Is(err, errs.ErrRoleNotFound) {
		return err
	}
	return errors.Join(
		errorOf(s.admin.Delete(ctx, n.prefix, client.WithPrefix())),
		errorOf(s.admin.DeleteQuota(ctx, n.prefix)),
	)
}

// check fails the test if so few tenants were served that they have tested little.
func (s *tenants) check() {
	s.t.Logf("of %d tenants, these were served: %v", s.created, s.served)
	for _, kind := range []login{withPassword, withCertificate} {
		if s.served[kind] <= s.created/20 {
			s.t.Errorf("too few tenants with %s were served; the last error is: %v", kind, s.lastErr)
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

package clients

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/tests/cluster"
)

// store changes a cluster beside the console. Its methods fail the test after an error.
type store struct {
	t testing.TB
	*clientv3.Client
	console string // address at the first member
}

func newStore(t testing.TB, c *cluster.Cluster) *store {
	return &store{t, c.Etcd(t), c.Members[0].ClientURL + "/console/"}
}

func (s *store) ctx() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *store) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// put writes a key, and returns the revision.
func (s *store) put(key, value string, opts ...clientv3.OpOption) int64 {
	s.t.Helper()
	resp, err := s.Put(s.ctx(), key, value, opts...)
	s.must(resp, err)
	return resp.Header.Revision
}

// expect waits until a key has a value. "missing" stands for no key.
func (s *store) expect(key, value string) {
	s.t.Helper()
	cluster.Eventually(s.t, pageLimit, func() error {
		resp, err := s.Get(s.ctx(), key)
		got := "missing"
		if err == nil && len(resp.Kvs) > 0 {
			got = string(resp.Kvs[0].Value)
		}
		if err == nil && got != value {
			err = fmt.Errorf("%q is %.80q, want %.80q", key, got, value)
		}
		return err
	})
}

func (s *store) lease(seconds int64) clientv3.LeaseID {
	s.t.Helper()
	resp, err := s.Grant(s.ctx(), seconds)
	s.must(resp, err)
	return resp.ID
}

// enqueue joins the queue of a lock or an election as clients do, and returns the lease and the fencing token.
func (s *store) enqueue(name, value string) (clientv3.LeaseID, int64) {
	id := s.lease(1800)
	return id, s.put(fmt.Sprintf("%s/%x", name, id), value, clientv3.WithLease(id))
}

func hexID(id clientv3.LeaseID) string { return fmt.Sprintf("%016x", id) }

// keyPage returns the page of a key.
func keyPage(key string) string {
	return "keys?key=" + strings.ReplaceAll(url.QueryEscape(key), "+", "%20")
}

// markup would run a script, or at least add an element, if a page took it for HTML.
const markup = `<img src=x onerror="alert(1)"><marquee>`

const settings = `{"replicas":3,"image":"registry.example/api:2.14.0","limits":{"cpu":"500m","memory":"1Gi"},"regions":["eu-west","us-east"],"id":9007199254740993,"canary":false}`

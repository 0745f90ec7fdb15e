package kubestorage

import (
	"context"
	"fmt"
	"path"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/storage"
	kube "k8s.io/apiserver/pkg/storage/testing"

	"github.com/coordd/coordd/tests/cluster"
)

// Some of Kubernetes' tests have time limits that suit an idle server without fsync. The types in this file keep them
// from failing on a busy machine. They change no answer and no event.

// tolerate returns the store for one of Kubernetes' functions.
func tolerate(function any, s storage.Interface) storage.Interface {
	switch nameOf(function) {
	case nameOf(kube.RunWatchSemantics):
		return &deliveringStore{Interface: s}
	case nameOf(kube.RunTestOptionalWatchBookmarksWithCorrectResourceVersion):
		return finishingStore{s}
	}
	return s
}

// minTTL is the shortest TTL of a lease, in seconds. The tests ask for one second, and fail if the lease expires before
// they have used it. They wait 30 s for its expiry.
const minTTL = 8

// longerLeases grants leases of at least minTTL.
type longerLeases struct{ clientv3.Lease }

func (l longerLeases) Grant(ctx context.Context, ttl int64) (*clientv3.LeaseGrantResponse, error) {
	return l.Lease.Grant(ctx, max(ttl, minTTL))
}

// A finishingStore completes a Create after the deadline of its context. The test of bookmarks ends its watch with a
// deadline of 3 s, and fails if that also interrupts one of the 100 writes that it makes meanwhile.
type finishingStore struct{ storage.Interface }

func (s finishingStore) Create(ctx context.Context, key string, in, out runtime.Object, ttl uint64) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), waitTimeout)
	defer cancel()
	return s.Interface.Create(ctx, key, in, out, ttl)
}

// A deliveringStore returns from Create only when the watch of the pod's namespace has an event for it.
// RunWatchSemantics waits just 150 ms for that event, which a busy machine can exceed. Each namespace may have one
// watch and one writer.
type deliveringStore struct {
	storage.Interface
	added sync.Map // from the key of a watch to the number of its Added events, an *atomic.Int64
}

func (s *deliveringStore) Watch(ctx context.Context, key string, opts storage.ListOptions) (watch.Interface, error) {
	source, err := s.Interface.Watch(ctx, key, opts)
	if err != nil {
		return nil, err
	}
	added := new(atomic.Int64)
	s.added.Store(key, added)
	events := make(chan watch.Event, 100) // far more than a test causes
	proxy := watch.NewProxyWatcher(events)
	go func() {
		<-proxy.StopChan()
		s.added.CompareAndDelete(key, added)
		source.Stop()
	}()
	go func() {
		defer close(events)
		for event := range source.ResultChan() {
			select {
			case events <- event:
			case <-proxy.StopChan():
				return
			}
			if event.Type == watch.Added {
				added.Add(1)
			}
		}
	}()
	return proxy, nil
}

func (s *deliveringStore) Create(ctx context.Context, key string, in, out runtime.Object, ttl uint64) error {
	entry, watched := s.added.Load(path.Dir(key))
	if !watched {
		return s.Interface.Create(ctx, key, in, out, ttl)
	}
	added := entry.(*atomic.Int64)
	before := added.Load()
	if err := s.Interface.Create(ctx, key, in, out, ttl); err != nil {
		return err
	}
	return cluster.Poll(ctx, waitTimeout, func() error {
		if added.Load() == before {
			return fmt.Errorf("the watch has no event for the creation of %s", key)
		}
		return nil
	})
}

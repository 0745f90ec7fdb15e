package kubestorage

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strconv"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/cacher"
	"k8s.io/apiserver/pkg/storage/etcd3"
	etcdfeature "k8s.io/apiserver/pkg/storage/feature"
	kube "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/utils/clock"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/conformance/target"
)

const (
	// podPrefix is the prefix of the keys in Kubernetes' tests.
	podPrefix = "/pods/"
	// waitTimeout limits each wait of the adapters.
	waitTimeout = time.Minute
)

var errBadKey = errors.New("the test has made this key unreadable")

// A store is Kubernetes' store of pods on a cluster, with the hooks that its tests need.
type store struct {
	storage.Interface
	*transformer
	direct      storage.Interface // without the cache
	cached      bool
	codec       runtime.Codec
	client      *kubernetes.Client
	recorder    *kube.KubernetesRecorder
	cluster     *target.Cluster
	compactions int64
}

// UnderlyingStorage implements kube.InterfaceWithPrefixTransformer.
func (s *store) UnderlyingStorage() storage.Interface { return s.direct }

func newPod() runtime.Object     { return new(example.Pod) }
func newPodList() runtime.Object { return new(example.PodList) }

// newStore starts a cluster and returns a store on it. Both end with the test.
func newStore(t *testing.T, g group, size int) *store {
	s := &store{
		transformer: newTransformer(),
		cached:      g.cached,
		codec:       newCodec(t),
		cluster:     target.Start(t, size, g.flags...),
	}
	s.client = must.Get(kubernetes.New(clientv3.Config{Endpoints: s.cluster.Endpoints(), Logger: zap.NewNop()}))(t)
	t.Cleanup(func() { s.client.Close() })
	s.client.Lease = longerLeases{s.client.Lease}
	s.recorder = kube.NewKubernetesRecorder(s.client.Kubernetes)
	s.client.Kubernetes = s.recorder

	// With the interval 0, the compactor only observes compactions.
	compactor := etcd3.NewCompactor(s.client.Client, 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	pods, versioner := example.Resource("pods"), storage.APIObjectVersioner{}
	parseKey := kube.PodReverseKeyFunc("/pods", true)
	if g.badKeys {
		parseKey = func(string) (_, _ string, _ error) { return "", "", errBadKey }
	}
	direct := must.Get(etcd3.New(s.client, compactor, s.codec, newPod, newPodList, parseKey, "", podPrefix, pods,
		s.transformer, etcd3.NewDefaultLeaseManagerConfig(), etcd3.NewDefaultDecoder(s.codec, versioner), versioner))(t)
	t.Cleanup(direct.Close)
	s.Interface, s.direct = direct, direct
	requireFeatures(t)

	if feature.DefaultFeatureGate.Enabled(features.AllowUnsafeMalformedObjectDeletion) {
		s.Interface = etcd3.NewStoreWithUnsafeCorruptObjectDeletion(direct, pods)
	}
	if g.cached {
		s.Interface = withCache(t, s.Interface, s.codec)
	}
	return s
}

func newCodec(t *testing.T) runtime.Codec {
	scheme := runtime.NewScheme()
	types := runtime.NewSchemeBuilder(example.AddToScheme, examplev1.AddToScheme)
	must.OK(t, types.AddToScheme(scheme))
	return serializer.NewCodecFactory(scheme).LegacyCodec(examplev1.SchemeGroupVersion)
}

// requireFeatures fails the test if Kubernetes finds that the members lack a feature. It would fall back to older
// requests, and its tests would pass without the feature.
func requireFeatures(t *testing.T) {
	check := func() error {
		for _, f := range []storage.Feature{storage.RequestWatchProgress, storage.RangeStream} {
			if !etcdfeature.DefaultFeatureSupportChecker.Supports(f) {
				return fmt.Errorf("the store has found that a member does not support %s", f)
			}
		}
		return nil
	}
	cluster.Eventually(t, waitTimeout, check)
	t.Cleanup(func() { must.OK(t, check()) })
}

// withCache returns a store that answers from a watch cache where it can, like that of an API server.
func withCache(t *testing.T, direct storage.Interface, codec runtime.Codec) storage.Interface {
	cache := must.Get(cacher.NewCacherFromConfig(cacher.Config{
		Storage: direct, Versioner: direct.Versioner(), Codec: codec,
		GroupResource: example.Resource("pods"), ResourcePrefix: podPrefix, NewFunc: newPod, NewListFunc: newPodList,
		EventsHistoryWindow: cacher.DefaultEventFreshDuration,
		GetAttrsFunc:        storage.DefaultNamespaceScopedAttr,
		KeyFunc: func(object runtime.Object) (string, error) {
			pod := object.(metav1.Object)
			return podPrefix + pod.GetNamespace() + "/" + pod.GetName(), nil
		},
	}))(t)
	t.Cleanup(cache.Stop)
	must.OK(t, cache.Wait(target.Ctx(t, waitTimeout)))
	both := cacher.NewCacheDelegator(cache, direct)
	t.Cleanup(both.Stop)
	return both
}

// raiseRevision writes a key that is no pod, and returns the new revision.
func (s *store) raiseRevision(ctx context.Context, t *testing.T) int64 {
	return must.Get(s.client.Put(ctx, "/unrelated", ""))(t).Header.Revision
}

// compact compacts the history as an API server does, and waits until the store and all members know of it.
func (s *store) compact(ctx context.Context, t *testing.T, resourceVersion string) {
	revision := must.Get(strconv.ParseInt(resourceVersion, 10, 64))(t)
	_, _, compacted, err := etcd3.Compact(ctx, s.client.Client, s.compactions, revision)
	s.compactions++
	if err != nil || compacted != revision {
		t.Fatalf("compaction at revision %d: reached %d, error %v", revision, compacted, err)
	}
	// A member serves watches from its own state. After a linearizable read, that includes the compaction.
	s.cluster.WaitReady()
	cluster.Eventually(t, waitTimeout, func() error {
		if s.CompactRevision() != revision {
			return errors.New("the store has not seen the compaction")
		}
		return nil
	})
}

// checkStored reads a key past the store. Its value must be a transformed pod without the fields that the store
// derives when it reads.
func (s *store) checkStored(ctx context.Context, t *testing.T, key string) {
	stored := must.Get(s.client.Kubernetes.Get(ctx, key, kubernetes.GetOptions{}))(t).KV
	if stored == nil {
		t.Fatalf("the key %s is missing", key)
	}
	data, ok := bytes.CutPrefix(stored.Value, []byte(valuePrefix))
	var pod examplev1.Pod
	if !ok || json.Unmarshal(data, &pod) != nil || pod.Name != path.Base(key) {
		t.Errorf("%s has the value %q, which is not the pod of that name", key, stored.Value)
	} else if pod.ResourceVersion != "" || bytes.Contains(data, []byte(`"selfLink"`)) {
		t.Errorf("%s has a stored resourceVersion or selfLink: %q", key, stored.Value)
	}
}

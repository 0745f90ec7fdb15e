package clients

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	core        = "/api/v1/namespaces/default"
	deployments = "/apis/apps/v1/namespaces/default/deployments"
	leases      = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
	// templates have no cache in the apiserver of this test, so the store serves their watches.
	templates = core + "/podtemplates"
	pod       = `{"metadata":{"labels":{"a":"b"}},"spec":{"containers":[{"name":"c","image":"none"}]}}`
	// Together, the Secrets have 200 MB. The apiserver reads them with one range when it starts.
	secrets, secretBytes = 400, 500_000
)

// TestKubernetes moves a running control plane from etcd to coordd, through failures, and back to etcd.
func TestKubernetes(t *testing.T) {
	testenv.SkipLong(t)
	etcd, etcdutl := testenv.Etcd(t, "3.6", "etcd"), testenv.Etcd(t, "3.6", "etcdutl")
	p := newControlPlane(t)
	begin := time.Now()
	step := func(name string) { t.Logf("%5.1f s: %s", time.Since(begin).Seconds(), name) }

	step("start on etcd")
	p.startStore(etcd)
	stop := p.start()
	p.create(deployments, `{"metadata":{"name":"d"},"spec":{"selector":{"matchLabels":{"a":"b"}},"template":`+pod+`}}`)
	p.scale(2)
	w := startTraffic(p)
	w.continues()

	step("takeover")
	p.stopStore()
	p.startStore(cluster.Program(t))
	w.continues()
	p.scale(4)

	step("killed leader")
	leader := p.leader()
	leader.Kill()
	if leader != p.store.Members[0] { // the only one that the apiserver knows
		w.continues()
	}
	leader.Restart(t)
	w.continues()

	step("rolling restart")
	for _, m := range p.store.Members {
		m.Stop()
		m.Restart(t)
		w.continues()
	}
	p.scale(6)
	w.check()

	step("200 MB of Secrets")
	secret := make([]byte, secretBytes)
	rand.Read(secret)
	for i := range secrets {
		p.create(core+"/secrets", encodeSecret(fmt.Sprint("s", i), secret))
	}
	hasAll := func(replicas int) {
		list := p.call(http.MethodGet, core+"/secrets", protobuf, "")
		if n := bytes.Count(list, secret); n != secrets {
			t.Fatalf("%d of %d Secrets", n, secrets)
		}
		p.scale(replicas)
		p.create(templates, template(fmt.Sprint("restarted", replicas)))
		w.check()
	}

	step("restart of the apiserver, with a second cluster for events and leases")
	p.create(leases, `{"metadata":{"name":"old"}}`)
	stop()
	second := p.prepareStore(1)
	second.Start(t)
	url := second.Endpoints()[0]
	stop = p.start("--etcd-servers-overrides=/events#" + url + ",coordination.k8s.io/leases#" + url)
	hasAll(8)
	p.checkOverrides(second)

	step("back to etcd")
	stop()
	p.restore(etcdutl)
	p.startStore(etcd)
	p.start()
	hasAll(10)
	step("done")
}

// checkOverrides checks that the second cluster has the new events and leases, and nothing else of the apiserver.
// Older ones stay in the first cluster, where the apiserver no longer sees them.
func (p *controlPlane) checkOverrides(second *cluster.Cluster) {
	t := p.t
	t.Helper()
	p.create(leases, `{"metadata":{"name":"new"}}`)
	p.create(core+"/events", `{"metadata":{"name":"new"},"involvedObject":{"namespace":"default"}}`)
	if items := p.list(leases).Items; len(items) != 1 || items[0].Metadata.Name != "new" {
		t.Errorf("the apiserver has the leases %v", items)
	}
	inFirst, inSecond := p.keys(p.store, "/registry/"), p.keys(second, "/registry/")
	for _, key := range []string{"/registry/leases/default/new", "/registry/events/default/new"} {
		if slices.Contains(inFirst, key) || !slices.Contains(inSecond, key) {
			t.Errorf("%s is in the first cluster, or not among the keys of the second: %v", key, inSecond)
		}
	}
	for _, key := range inSecond {
		if !strings.HasPrefix(key, "/registry/leases/") && !strings.HasPrefix(key, "/registry/events/") {
			t.Errorf("the second cluster has %s", key)
		}
	}
	if !slices.Contains(inFirst, "/registry/leases/default/old") {
		t.Error("the first cluster has lost its lease")
	}
}

// scale sets the replicas of the deployment, and waits until the controllers have created the pods.
func (p *controlPlane) scale(replicas int) {
	p.t.Helper()
	p.call(http.MethodPatch, deployments+"/d", "", fmt.Sprintf(`{"spec":{"replicas":%d}}`, replicas))
	cluster.Eventually(p.t, waitTimeout, func() error {
		if n := len(p.list(core + "/pods").Items); n != replicas {
			return fmt.Errorf("%d pods, want %d", n, replicas)
		}
		return nil
	})
}

func template(name string) string {
	return fmt.Sprintf(`{"metadata":{"name":%q},"template":%s}`, name, pod)
}

// encodeSecret returns a Secret as protobuf, which the apiserver reads much faster than JSON.
func encodeSecret(name string, value []byte) string {
	// message encodes strings or messages as the fields from number 1 on.
	message := func(fields ...string) string {
		var b []byte
		for i, f := range fields {
			b = append(binary.AppendUvarint(append(b, byte(i+1)<<3|2), uint64(len(f))), f...)
		}
		return string(b)
	}
	return protobufMagic + message(message("v1", "Secret"), message(message(name), message("k", string(value))))
}

// traffic creates pod templates one after the other, and watches them.
type traffic struct {
	p          *controlPlane
	stopWrites func()

	mu      sync.Mutex
	written []meta // acknowledged
	watched []meta
	ended   error // why the watch has last ended
}

// startTraffic starts the writes and the watch. Like any client, the watch resumes after its last event. It never lists
// again, so an event that it has missed stays missing.
func startTraffic(p *controlPlane) *traffic {
	w := &traffic{p: p}
	from, n := p.list(templates).Metadata.ResourceVersion, 0
	repeat(p.t, func(ctx context.Context) {
		err := w.watch(ctx, &from)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.ended = err
	})
	w.stopWrites = repeat(p.t, func(ctx context.Context) {
		n++
		var o object
		if b, err := p.try(ctx, http.MethodPost, templates, "", template(fmt.Sprint("t", n))); err == nil && json.Unmarshal(b, &o) == nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.written = append(w.written, o.Metadata)
		}
	})
	return w
}

// repeat calls f with short pauses, until the test ends or stop is called.
func repeat(t *testing.T, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			f(ctx)
		}
	})
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

// watch records the events after *from until the watch ends, and advances *from.
func (w *traffic) watch(ctx context.Context, from *int64) error {
	body, err := w.p.open(ctx, http.MethodGet, fmt.Sprintf("%s?watch=1&resourceVersion=%d", templates, *from), "", "")
	if err != nil {
		return err
	}
	defer body.Close()
	for events := json.NewDecoder(body); ; {
		var e struct {
			Type   string
			Object object
		}
		if err := events.Decode(&e); err != nil {
			return err
		}
		if e.Type == "ERROR" {
			return fmt.Errorf("apiserver: %s", e.Object.Message)
		}
		*from = e.Object.Metadata.ResourceVersion
		w.mu.Lock()
		w.watched = append(w.watched, e.Object.Metadata)
		w.mu.Unlock()
	}
}

// state returns what has been recorded.
func (w *traffic) state() (written, watched []meta, ended error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.written, w.watched, w.ended
}

// continues waits until five more writes have been acknowledged and watched.
func (w *traffic) continues() {
	w.p.t.Helper()
	before, _, _ := w.state()
	cluster.Eventually(w.p.t, waitTimeout, func() error {
		if written, watched, ended := w.state(); len(written) < len(before)+5 || !slices.Contains(watched, written[len(before)+4]) {
			return fmt.Errorf("%d writes after %d, and %d events; last end of the watch: %v", len(written), len(before), len(watched), ended)
		}
		return nil
	})
}

// check ends the writes. All acknowledged ones must be stored with their versions, and the watch must have each stored
// object once, in order.
func (w *traffic) check() {
	t := w.p.t
	t.Helper()
	w.stopWrites()
	cluster.Eventually(t, waitTimeout, func() error {
		var stored []meta
		for _, o := range w.p.list(templates).Items {
			stored = append(stored, o.Metadata)
		}
		slices.SortFunc(stored, func(a, b meta) int { return int(a.ResourceVersion - b.ResourceVersion) })
		written, watched, ended := w.state()
		for _, m := range written {
			if !slices.Contains(stored, m) {
				t.Fatalf("the acknowledged write %v is not in %v", m, stored)
			}
		}
		if !slices.Equal(watched, stored) {
			return fmt.Errorf("watched %v\nstored %v\nlast end of the watch: %v", watched, stored, ended)
		}
		return nil
	})
}

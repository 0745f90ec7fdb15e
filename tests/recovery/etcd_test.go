package recovery

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/coordd/coordd/internal/test/testport"
)

// etcd is a member of etcd in this process. It writes its data file only when it stops, so its latest
// writes are only in its WAL.
type etcd struct {
	*embed.Etcd
	dir    string
	client *clientv3.Client
}

// startEtcd starts a cluster of etcd.
func startEtcd(t *testing.T, size int, change func(cfg *embed.Config)) []*etcd {
	t.Helper()
	var configs []*embed.Config
	cluster := ""
	for i := range size {
		cfg := embed.NewConfig()
		cfg.Name, cfg.Dir = fmt.Sprintf("e%d", i+1), t.TempDir()
		cfg.ListenPeerUrls, cfg.ListenClientUrls = []url.URL{freeURL(t)}, []url.URL{freeURL(t)}
		cfg.AdvertisePeerUrls, cfg.AdvertiseClientUrls = cfg.ListenPeerUrls, cfg.ListenClientUrls
		cfg.LogOutputs = []string{filepath.Join(cfg.Dir, "log")}
		cfg.BackendBatchInterval, cfg.BackendBatchLimit = time.Hour, 1e9
		cfg.MaxLearners = 1
		if change != nil {
			change(cfg)
		}
		cluster += "," + cfg.Name + "=" + cfg.ListenPeerUrls[0].String()
		configs = append(configs, cfg)
	}
	members := make([]*etcd, size)
	for i, cfg := range configs {
		cfg.InitialCluster = cluster[1:]
		members[i] = &etcd{dir: cfg.Dir}
		members[i].start(t, cfg)
	}
	for _, m := range members {
		select {
		case <-m.Server.ReadyNotify():
		case <-time.After(time.Minute):
			t.Fatal("etcd is not ready")
		}
		m.client = connect(t, m.Config().ListenClientUrls[0].String())
	}
	return members
}

func (m *etcd) start(t *testing.T, cfg *embed.Config) {
	t.Helper()
	var err error
	if m.Etcd, err = embed.StartEtcd(cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
}

// killed returns a copy of the data directory, as a killed member would leave it.
func (m *etcd) killed(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "etcd")
	if err := os.CopyFS(dir, os.DirFS(m.dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func freeURL(t *testing.T) url.URL {
	t.Helper()
	return url.URL{Scheme: "http", Host: testport.Address(t)}
}

func connect(t *testing.T, endpoint string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

package embed

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

const someOrder = "on=m2/seen=57/at=2026-12-26T14:05:00Z/cluster=5f3a9c0e12345678"

func TestOrderAsFlagVariableAndKey(t *testing.T) {
	file := filepath.Join(t.TempDir(), "coordd.yaml")
	must.OK(t, os.WriteFile(file, []byte("rebuild: "+someOrder+"\n"), 0o600))
	for _, c := range []struct{ args, environ []string }{
		{args: []string{"--rebuild", someOrder}},
		{environ: []string{"COORDD_REBUILD=" + someOrder}},
		{args: []string{"--config-file", file}},
	} {
		if cfg, err := Load(c.args, c.environ); err != nil || cfg.Config.Rebuild != someOrder {
			t.Errorf("%v: got %v", c, err)
		}
	}
	for want, args := range map[string][]string{
		"is not an order":        {"--rebuild", "m2"},
		"is not a restore point": {"--rebuild", "position=7/" + someOrder},
		"omit one of them":       {"--rebuild", someOrder, "--force-new-cluster"},
	} {
		if _, err := Load(args, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v", args, err)
		}
	}
}

// A member that ignored the order would become ready with the data that the order is meant to replace.
func TestOrderBesideConfigurationFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "coordd.yaml")
	const variable, other = "COORDD_REBUILD=" + someOrder, "on=m1/seen=1/cluster=5f3a9c0e12345678"
	for _, c := range []struct {
		inFile        string
		args, environ []string
		refusal       string
	}{
		{args: []string{"--rebuild", someOrder}},
		{environ: []string{variable}},
		{inFile: someOrder, environ: []string{variable}},
		{inFile: someOrder, args: []string{"--rebuild="}},
		{inFile: other, environ: []string{variable}, refusal: "has another order"},
		{args: []string{"--rebuild", "m2"}, refusal: "is not an order"},
	} {
		must.OK(t, os.WriteFile(file, []byte("name: m2\nrebuild: "+c.inFile), 0o600))
		l, err := Load(c.args, append(c.environ, "ETCD_CONFIG_FILE="+file))
		if err != nil || c.refusal != "" {
			if err == nil || c.refusal == "" || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%v: got %v", c, err)
			}
			continue
		}
		if l.Config.Rebuild != someOrder || l.Config.Name != "m2" {
			t.Errorf("%v: %s has the order %q", c, l.Config.Name, l.Config.Rebuild)
		}
		for _, note := range l.Notes {
			if note.Level >= zap.WarnLevel {
				t.Errorf("%v: %s", c, note.Text)
			}
		}
	}
}

// A program restores its only member, which has no listeners.
func TestOrderInProgram(t *testing.T) {
	testenv.SkipLong(t)
	cfg := NewConfig()
	cfg.Dir, cfg.WALDir, cfg.Logger = t.TempDir(), t.TempDir(), zap.NewNop()
	// put writes a key, and returns its version and the id of the cluster.
	put := func() (version int64, cluster uint64) {
		node := must.Get(Start(t.Context(), cfg))(t)
		defer func() { must.OK(t, node.Close()) }()
		must.Get(node.Client().Put(t.Context(), "k", "v"))(t)
		for must.Get(node.Client().Describe(t.Context(), ""))(t).Origin == 0 {
			must.Get(node.Client().Delete(t.Context(), "missing"))(t)
		}
		r := must.Get(node.Client().Get(t.Context(), "k"))(t)
		return r.Kvs[0].Version, r.Header.ClusterId
	}
	_, before := put()
	dir := datadir.Dir{Root: cfg.Dir, WAL: cfg.WALDir}
	backup := filepath.Join(t.TempDir(), "backup.db")
	must.OK(t, os.WriteFile(backup, must.Get(os.ReadFile(dir.Data()))(t), 0o600))
	put()
	order := must.Get(PlanRebuild(t.Context(), cfg, RebuildOptions{Use: backup}))(t).Order
	if !strings.HasPrefix(order, "on=default/") {
		t.Errorf("the order %s depends on the name of the host", order)
	}

	// A start that waits ends with its context.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	waiting := *cfg
	waiting.Rebuild = strings.Replace(order, "on=", "on=other-", 1)
	waiting.OnState = func(s State) {
		if strings.Contains(s.Reason, "must rebuild the cluster first") {
			cancel()
		}
	}
	if _, err := Start(ctx, &waiting); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}

	cfg.Rebuild = order
	version, after := put()
	if version != 2 || after == before {
		t.Errorf("after the order, the key has the version %d in the cluster %x", version, after)
	}
	if version, cluster := put(); version != 3 || cluster != after {
		t.Errorf("the order has acted again: the key has the version %d", version)
	}
}

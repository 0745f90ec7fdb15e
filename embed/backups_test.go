package embed

// This file tests the first start beside a backup in the ways that package server cannot show.

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// dirWithBackup returns a directory that has a file with the name of a scheduled snapshot.
func dirWithBackup(t *testing.T) string {
	dir := t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(dir, "m1-1f-20260101T000000Z-5.db"), nil, 0o600))
	return dir
}

// onWait makes a member call f when it logs that it waits because of the backups in dir.
func onWait(c *Config, dir string, f func()) {
	core, logs := observer.New(zap.WarnLevel)
	c.Logger = zap.New(core, zap.Hooks(func(zapcore.Entry) error {
		for _, e := range logs.TakeAll() {
			if strings.Contains(fmt.Sprint(e.ContextMap()["reason"]), dir+" has backups") {
				f()
			}
		}
		return nil
	}))
}

func TestProgramWaitsBesideABackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config := func(backups string) *Config {
		c := NewTestConfig(dir)
		c.Backup.Dir = backups
		return c
	}
	backups := dirWithBackup(t)
	c := config(backups)
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	onWait(c, backups, cancel)
	n, err := Start(ctx, c)
	if err == nil {
		t.Fatalf("the member has begun empty; Close returns %v", n.Close())
	}
	if !strings.Contains(err.Error(), backups+" has backups") {
		t.Errorf("the error does not say why the member has waited: %v", err)
	}

	must.OK(t, os.RemoveAll(backups))
	ready(t, start(t, config(backups)))
}

// Only one member has a backup. The other one names it, and goes on when it is gone.
func TestDiscoveredMembersWaitBesideABackup(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := NewTestConfig(t.TempDir())
	c.ListenClientURLs = []string{"http://127.0.0.1:0"}
	service := ready(t, start(t, c))
	must.Get(service.Client().Put(testContext(t), "/_etcd/registry/new/_config/size", "2"))(t)
	cfgs := newMembers(t, 2)
	for _, c := range cfgs {
		c.Discovery.Endpoints = service.ClientURLs()
		c.Discovery.Token = "new"
		c.Backup.Dir = t.TempDir()
	}
	backups := dirWithBackup(t)
	cfgs[0].Backup.Dir = backups
	waited, note := context.WithCancel(context.Background())
	defer note()
	onWait(cfgs[1], backups, func() {
		note()
		wantNoError(t, os.RemoveAll(backups), "remove the backups")
	})
	if startAll(t, cfgs); waited.Err() == nil {
		t.Error("the members have begun empty beside a backup")
	}
}

func TestTakeoverBesideABackup(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	peer := "http://" + testport.Address(t)
	endpoint := "http://" + testport.Address(t)
	etcd := exec.CommandContext(t.Context(), testenv.Etcd(t, "3.6", "etcd"),
		"--name", "m1", "--data-dir", dir, "--initial-cluster", "m1="+peer,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--listen-client-urls", endpoint, "--advertise-client-urls", endpoint)
	must.OK(t, etcd.Start())
	old := must.Get(client.New([]string{endpoint}))(t)
	must.Get(old.Put(testContext(t), "k", "of etcd"))(t)
	must.OK(t, old.Close(), etcd.Process.Kill())
	// The error only reports the signal.
	_ = etcd.Wait()

	c := NewTestConfig(dir)
	c.Name = "m1"
	c.ListenPeerURLs = []string{peer}
	c.AdvertisePeerURLs = []string{peer}
	c.Backup.Dir = dirWithBackup(t)
	got := must.Get(ready(t, start(t, c)).Client().Get(testContext(t), "k"))(t)
	if len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "of etcd" {
		t.Errorf("the member reads %v", got.Kvs)
	}
}

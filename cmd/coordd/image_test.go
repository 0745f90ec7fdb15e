package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
)

func TestCommandNamesProgram(t *testing.T) {
	for line, want := range map[string]string{
		"etcd --version": "etcd Version: ", "/usr/local/bin/etcd -version": "etcd Version: ", "--data-dir=/a/etcd --version": "etcd Version: ",
		"etcdctl version": "etcdctl version: ", "etcdutl version": "etcdutl version: ", "coordd version": "coordd Version: ",
		"etcd gateway start --help": "Start the gateway",
	} {
		if code, out, text := exec(t, nil, strings.Fields(line)...); code != 0 || !strings.HasPrefix(out, want) {
			t.Errorf("%s: exit %d: %s%s", line, code, out, text)
		}
	}
}

func TestVolumesOfOtherImages(t *testing.T) {
	for _, c := range []struct{ exist, wd, dir, advised string }{
		{"", imageWorkDir, "", ""},
		{"/bitnami/etcd", imageWorkDir, "", "/bitnami/etcd/data"},
		{"/bitnami/etcd", imageWorkDir, "/bitnami/etcd/data", ""},
		{"/bitnami/etcd/data/member", imageWorkDir, "", "/bitnami/etcd/data"},
		{"/bitnami/etcd/data/member", imageWorkDir, "/bitnami/etcd", "/bitnami/etcd/data"},
		{"/bitnami/etcd/data/member", imageWorkDir, "/bitnami/etcd/data", ""},
		{"/bitnami/etcd/data/member /restored/member", imageWorkDir, "/restored", ""},
		{"/default.etcd/member", imageWorkDir, "", "/default.etcd"},
		{"/var/lib/etcd/data/member", imageWorkDir, "data", "/var/lib/etcd/data"},
		{"/var/lib/etcd/default.etcd/member", "/home", "", ""},
	} {
		root := t.TempDir()
		for _, dir := range append(strings.Fields(c.exist), c.wd) {
			must.OK(t, os.MkdirAll(root+dir, 0o700))
		}
		t.Chdir(root + c.wd)
		cfg := &embed.Config{Name: embed.DefaultName, Dir: c.dir}
		if filepath.IsAbs(c.dir) {
			cfg.Dir = root + c.dir
		}
		err := container{root: root}.checkVolumes(cfg)
		if (err != nil || c.advised != "") && (c.advised == "" || !strings.Contains(fmt.Sprint(err), "ETCD_DATA_DIR to "+root+c.advised)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestEmptyVolumes(t *testing.T) {
	for _, c := range []struct {
		mounts, exist, dir, advised string
		warns                       bool
	}{
		{mounts: "/default.etcd", advised: "/default.etcd"},
		{mounts: "/m1.etcd", advised: "/m1.etcd"},
		{mounts: "/var/lib/etcd", advised: "/var/lib/etcd/default.etcd"},
		{mounts: "/var/lib/etcd", exist: "/var/lib/etcd/member", advised: "/var/lib/etcd"},
		{mounts: "/var/lib/etcd/default.etcd", advised: "/var/lib/etcd/default.etcd"},
		{mounts: "/etcd-data", exist: "/etcd-data/lost+found /etcd-data/.gitkeep", advised: "/etcd-data"},
		{mounts: "/etcd-data", dir: "/etcd-data2", advised: "/etcd-data"},
		{mounts: "/data", dir: "data/etcd", advised: "/data/etcd"},
		{mounts: "/bitnami", advised: "/bitnami/etcd/data"},
		{mounts: "/backup /etcd /var/etcd", exist: "/etcd/ca.pem", advised: "/var/etcd"},
		{mounts: "/default.etcd /etcd-data", exist: "/etcd-data/member", advised: "/etcd-data"},

		// The data are in a volume.
		{mounts: "/etcd-data", dir: "/etcd-data"},
		{mounts: "/var/lib/etcd /etcd-data", dir: "/etcd-data/m1"},
		{mounts: "/var/lib/etcd /var/lib/coordd"},
		{mounts: "/var/lib"},
		// No volume is meant for the data, or an earlier release has put them beside it.
		{warns: true},
		{mounts: "/etcd /var/log/etcd", exist: "/etcd/ca.pem", warns: true},
		{mounts: "/default.etcd", exist: "/var/lib/coordd/default.etcd/member", warns: true},
		// This is not the image.
		{mounts: "/var/lib/etcd", exist: "/bin/sh"},
	} {
		image := container{root: must.Get(filepath.EvalSymlinks(t.TempDir()))(t)}
		for _, dir := range strings.Fields("/proc " + c.mounts) {
			image.mounts = append(image.mounts, image.root+dir)
		}
		for _, dir := range strings.Fields(imageWorkDir + " " + c.mounts + " " + c.exist) {
			must.OK(t, os.MkdirAll(image.root+dir, 0o700))
		}
		t.Chdir(image.root + imageWorkDir)
		cfg := &embed.Config{Name: embed.DefaultName, Dir: c.dir}
		if filepath.IsAbs(c.dir) {
			cfg.Dir = image.root + c.dir
		}
		_, advised, _ := strings.Cut(fmt.Sprint(image.checkVolumes(cfg)), "ETCD_DATA_DIR to "+image.root)
		advised, _, _ = strings.Cut(advised, " ")
		if strings.TrimSuffix(advised, ";") != c.advised || c.advised == "" && image.loses(dataDir(cfg)) != c.warns {
			t.Errorf("%+v: %v; warns: %t", c, image.checkVolumes(cfg), image.loses(dataDir(cfg)))
		}
	}
}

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
		err := checkVolumes(root, cfg)
		if (err != nil || c.advised != "") && (c.advised == "" || !strings.Contains(fmt.Sprint(err), "ETCD_DATA_DIR to "+root+c.advised)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

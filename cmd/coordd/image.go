package main

// This file lets the image of coordd stand where one of etcd stood.

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/embed"
)

// Directories in images.
const (
	imageWorkDir  = "/var/lib/coordd"
	bitnamiVolume = "/bitnami/etcd"
)

// etcdWorkDirs are the working directories in the releases of etcd's image.
var etcdWorkDirs = []string{"/", "/var/lib/etcd"}

// splitProgram returns the name of the program that a command line calls, and its arguments. etcd's
// image has no entry point, so its commands begin with a program. Here that follows the entry point.
func splitProgram(args []string) (name string, rest []string) {
	name = strings.TrimSuffix(filepath.Base(args[0]), ".exe")
	if name == "coordd" && len(args) > 1 && !strings.HasPrefix(args[1], "-") {
		if next := filepath.Base(args[1]); slices.Contains([]string{"coordd", "etcd", "etcdctl", "etcdutl"}, next) {
			return next, args[2:]
		}
	}
	return name, args[1:]
}

// dataDir returns the data directory of a member.
func dataDir(cfg *embed.Config) string { return cmp.Or(cfg.Dir, cfg.Name+".etcd") }

// checkVolumes returns an error if a member would start empty beside the volume of an image of etcd.
// It does not choose that volume itself, since a takeover cannot be undone. root is "/" but in tests.
func checkVolumes(root string, cfg *embed.Config) error {
	dir, bitnami := dataDir(cfg), filepath.Join(root, bitnamiVolume, "data")
	if mayHaveData(dir) {
		return nil
	}
	var others []string
	_, err := os.Stat(filepath.Dir(bitnami))
	mounted := err == nil
	if mounted {
		others = append(others, bitnami)
	}
	if wd, _ := os.Getwd(); wd == filepath.Join(root, imageWorkDir) && !filepath.IsAbs(dir) {
		for _, wd := range etcdWorkDirs {
			others = append(others, filepath.Join(root, wd, dir))
		}
	}
	if i := slices.IndexFunc(others, mayHaveData); i >= 0 {
		return fmt.Errorf("this member would start empty in %[1]s, beside the data in %[2]s: to use them, set --data-dir or "+
			"ETCD_DATA_DIR to %[2]s; to start empty, move or unmount them (docs/migration.md#containers)", dir, others[i])
	}
	if mounted && cfg.Dir == "" {
		return fmt.Errorf("this member would keep its data in %s, outside of the volume %s: set --data-dir or "+
			"ETCD_DATA_DIR to %s (docs/migration.md#containers)", dir, filepath.Dir(bitnami), bitnami)
	}
	return nil
}

// mayHaveData reports whether dir has the data of a member, or is closed to this user.
func mayHaveData(dir string) bool {
	_, outer := os.Stat(dir)
	_, err := os.Stat(filepath.Join(dir, "member"))
	return outer == nil && (err == nil || errors.Is(err, fs.ErrPermission))
}

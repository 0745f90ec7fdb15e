package fstab

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
)

// mountInfo returns a table with a root of id 1 on device 8:1, and further mounts with the ids from 2 on. These have
// the form "PARENT DEVICE ROOT POINT [TYPE SOURCE OPTIONS]", and are separated by semicolons.
func mountInfo(mounts string) (text string) {
	for i, m := range strings.Split(strings.TrimSuffix("0 8:1 / /;"+mounts, ";"), ";") {
		f := append(strings.Fields(m), "ext4", "/dev/disk", "rw")
		text += fmt.Sprintf("%d %s rw shared:1 - %s\n", i+1, strings.Join(f[:4], " "), strings.Join(f[4:7], " "))
	}
	return text
}

func readTestLink(name string) (string, error) {
	links := map[string]string{"/link": "/data", "/var/link": "../link/coordd", "/data/out": "/srv", "/loop": "/loop"}
	if target, ok := links[name]; ok {
		return target, nil
	}
	return "", fs.ErrInvalid
}

func TestMissing(t *testing.T) {
	const (
		line      = "LABEL=a /data ext4"
		dir       = "/data/coordd"
		subvolume = "1 8:1 /data /data btrfs /dev/disk subvolid=257,subvol=/data"
		automount = "1 0:40 / /data autofs systemd-1 direct"
	)
	for _, c := range []struct {
		name, table, mounts, path string
		missing                   bool
	}{
		{"not mounted", line, "", dir, true},
		{"mounted", line, "1 8:2 / /data", dir, false},
		{"similar name", line, "", "/data2", false},
		{"root", "LABEL=a / ext4", "", dir, false},
		{"slashes", "LABEL=a //data/./ ext4", "", dir, true},
		{"space", `LABEL=a /a\040b ext4`, `1 8:2 / /a\040b`, "/a b", false},
		{"another disk below", line, "1 8:2 / /data/coordd", dir, false},
		{"only the outer disk", line + "\nLABEL=b /data/coordd xfs", "1 8:2 / /data", dir, true},
		{"hidden by the outer disk", "LABEL=b /data/coordd xfs", "1 8:3 / /data/coordd; 1 8:2 / /data", dir, true},
		{"mount over the root", line, "1 8:2 / /data; 1 8:3 / /", dir, false},

		{"ReadWritePaths", line, "1 8:1 /data /data", dir, true},
		{"ReadWritePaths below", line, "1 8:1 /data/coordd /data/coordd", dir, true},
		{"ReadWritePaths with the volume", line, "1 8:2 / /data; 2 8:2 / /data; 3 8:2 /coordd /data/coordd", dir, false},
		{"late volume above the bind", line, "1 8:1 /data /data; 2 8:2 / /data", dir, false},
		{"late volume beneath the bind", line, "3 8:1 /data /data; 1 8:2 / /data", dir, true},
		{"BindPaths", line, "1 8:1 /data/coordd /srv", "/srv", true},
		{"BindPaths with the volume hidden", line, "1 8:2 /coordd /srv", "/srv", false},
		{"volume of a container", line, "1 8:2 /data /data", dir, false},

		{"listed bind", "/srv /data none bind", "1 8:1 /srv /data", dir, false},
		{"missing bind", "/srv /data none bind", "", dir, true},
		{"source of a missing bind", "/srv /data none bind", "", "/srv", false},
		{"bind from a missing volume", line + "\n/data/coordd /srv none bind", "1 8:1 /data/coordd /srv", "/srv", true},
		{"listed bind onto itself", "/link /data none bind,noexec", "1 8:1 /data /data", dir, false},

		{"subvolume", "LABEL=a /data btrfs subvol=@data", "1 8:1 /@data /data", dir, false},
		{"subvolume at its own place", "LABEL=a /data btrfs subvol=data", subvolume, dir, false},
		{"subvolume by id", "LABEL=a /data btrfs subvolid=257", subvolume, dir, false},
		{"another subvolume", "LABEL=a /data btrfs subvol=@new", subvolume, dir, true},
		{"bind in the top subvolume", "LABEL=a /data btrfs subvolid=5", "1 8:1 /data /data btrfs /dev/disk subvolid=5,subvol=/", dir, true},
		{"exports of one server", "s:/c /a/coordd nfs", "1 0:50 / /a nfs s:/a rw; 1 0:50 / /data nfs s:/b rw", dir, false},

		{"noauto", line + " ro,noauto", "", dir, false},
		{"noauto in quotes", line + ` context="a,noauto,b"`, "", dir, true},
		{"noauto_da_alloc", line + " noauto_da_alloc", "", dir, true},
		{"memory", "tmpfs /data tmpfs", "", dir, false},
		{"automounted", line + " noauto,x-systemd.automount", automount + "; 2 8:2 / /data", dir, false},
		{"failed automount", line + " x-systemd.automount", automount, dir, true},
		{"stopped automount", line + " noauto,x-systemd.automount", "", dir, true},

		{"links into the volume", line, "", "/var/link/member", true},
		{"link out of the mount point", line, "", "/data/out", false},
		{"listed link", "LABEL=a /link ext4", "", dir, true},
		{"listed link, mounted", "LABEL=a /link ext4", "1 8:2 / /data", dir, false},
		{"loop of links", line, "", "/loop/data", false},
	} {
		entries, _ := parse(c.table)
		v := view{parseMounts(mountInfo(c.mounts)), readTestLink}
		if _, got := v.missing(entries, c.path); got != c.missing {
			t.Errorf("%s: missing is %v", c.name, got)
		}
	}
}

func TestIncompleteMounts(t *testing.T) {
	entries, _ := parse("LABEL=a /data ext4")
	for mounts, want := range map[string]bool{
		"":                                  false,
		"5 1 8:2 / /data rw - ext4  rw":     false,
		"5 1 0:2 / /proc rw - proc proc rw": true,
		"1 1 0:1 / / rw - rootfs rootfs rw\n5 1 8:2 / /data rw - ext4 /dev/b rw": false,
	} {
		if _, got := (view{parseMounts(mounts), readTestLink}).missing(entries, "/data"); got != want {
			t.Errorf("with %q, missing is %v", mounts, got)
		}
	}
}

func TestUnrelatedNetworkDiskIsNotTouched(t *testing.T) {
	entries, _ := parse("s:/a /net nfs\ns:/b /net/b nfs")
	v := view{parseMounts(mountInfo("1 0:50 / /net nfs s:/a rw")), func(name string) (string, error) {
		if within(name, "/net") {
			t.Errorf("a look at %s may hang", name)
		}
		return "", fs.ErrInvalid
	}}
	v.missing(entries, "/data")
}

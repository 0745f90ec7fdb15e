#!/usr/bin/env bash
# Builds the disk of the guest: bash root.sh DIR. It needs root, mmdebstrap and e2fsprogs. DEBIAN_MIRROR names a mirror.
set -euo pipefail

dir=$1
root=$dir/root
rm -rf --one-file-system "$root"
mkdir -p "$dir"
packages=systemd,systemd-sysv,udev,dbus,kmod,procps,iproute2,iptables,passwd,needrestart,curl,busybox-static,linux-image-cloud-amd64
packages+=,docker.io,docker-cli,docker-compose,etcd-server
unshare -m mmdebstrap --mode=root --variant=apt --include=$packages trixie "$root" "${DEBIAN_MIRROR:-http://deb.debian.org/debian}"

echo guest >"$root/etc/hostname"
printf '127.0.0.1 localhost\n10.0.0.1 guest\n' >"$root/etc/hosts"
: >"$root/etc/resolv.conf"
printf '/dev/vda / ext4 defaults 0 0\n/dev/vdb /files ext4 ro 0 0\n' >"$root/etc/fstab"
mkdir "$root/files"
rm -f "$root"/etc/systemd/system/{multi-user,sockets,timers,getty}.target.wants/{docker,containerd,etcd,apt,dpkg,e2scrub,fstrim,getty}*
ln -s /dev/null "$root/etc/systemd/system/serial-getty@ttyS0.service"

# The agent runs each line from the second serial port: a script in base64.
cat >"$root/usr/local/bin/agent" <<'END'
#!/bin/bash
ip link add d0 type dummy && ip address add 10.0.0.1/24 dev d0 && ip link set d0 up
exec <>/dev/ttyS1 >&0 2>&1
stty raw -echo
echo 'agent: code 0'
while read -r line; do
	base64 -d <<<"$line" >/run/script
	(cd /root && HOME=/root bash -eo pipefail /run/script </dev/null 2>&1) | cat
	printf '\nagent: code %d\n' "${PIPESTATUS[0]}"
done
END
chmod +x "$root/usr/local/bin/agent"
cat >"$root/etc/systemd/system/agent.service" <<'END'
[Unit]
DefaultDependencies=no
After=local-fs.target
[Service]
ExecStart=/usr/local/bin/agent
END
mkdir -p "$root/etc/systemd/system/sysinit.target.wants"
ln -s ../agent.service "$root/etc/systemd/system/sysinit.target.wants/"

cp "$root"/boot/vmlinuz-* "$dir/kernel"
cp "$root"/boot/initrd.img-* "$dir/initrd"
rm -f "$dir/disk.part"
mke2fs -q -t ext4 -d "$root" "$dir/disk.part" 5G
rm -rf --one-file-system "$root"
mv "$dir/disk.part" "$dir/disk"

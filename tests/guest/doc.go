// Package guest runs the commands of the manual under real systemd, Docker and a kubelet, in a virtual machine without
// a network device. It is too slow for CI: make test-guest runs it.
//
// It needs root, git, qemu-system-x86, mmdebstrap, e2fsprogs, 5 GB of disk, and the programs of
// "bash .ci/programs kubernetes etcd-3.6". The first run builds a disk with Debian, and keeps it beside them.
package guest

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/coordd/coordd/tests/bench/internal/host"
)

const (
	sandboxDir = "/run" // hidden by a private tmpfs, since ip keeps the names of namespaces there
	subnet     = "10.77.0."
	clientIP   = subnet + "100"
)

// isolate makes a command run in new namespaces, out of reach of the terminal's signals.
func isolate(cmd *exec.Cmd) *exec.Cmd {
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Setpgid: true, Pdeathsig: syscall.SIGTERM,
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	return cmd
}

// checkMachine returns an error that names what this machine lacks for a trial.
func checkMachine(ctx context.Context) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("the benchmark needs root, to create namespaces and mount file systems")
	}
	for _, need := range []struct{ program, pkg string }{
		{"ip", "iproute2"}, {"nft", "nftables"}, {"mkfs.ext4", "e2fsprogs"}, {"nsenter", "util-linux"}, {"losetup", "mount"},
	} {
		if _, missing := exec.LookPath(need.program); missing != nil {
			err = errors.Join(err, fmt.Errorf("the program %s is missing; install the package %s", need.program, need.pkg))
		}
	}
	if err != nil {
		return err
	}
	const probe = `ip link add type bridge; ip link add type veth; nft add table inet probe; test -w "$(losetup --find)"`
	if out, err := isolate(exec.CommandContext(ctx, "sh", "-ec", probe)).CombinedOutput(); err != nil {
		return fmt.Errorf("the benchmark needs namespaces, bridges, veth, nftables and loop devices, which many containers lack: %w\n%s", err, out)
	}
	return nil
}

// buildSandbox creates a network, and a namespace and a file system in memory for each member.
// This process must have been started with isolate.
func buildSandbox(ctx context.Context, members []*member) error {
	script := fmt.Sprintf(`
		mount -t tmpfs none %s
		ip link set lo up
		ip link add lan type bridge
		ip addr add %s/24 dev lan
		ip link set lan up`, sandboxDir, clientIP)
	for _, m := range members {
		script += fmt.Sprintf(`
			name=%s address=%s dir=%s
			ip netns add $name
			ip link add to-$name type veth peer name eth0 netns $name
			ip link set to-$name master lan up
			ip -n $name addr add $address/24 dev eth0
			ip -n $name link set eth0 up
			ip -n $name link set lo up
			mkdir $dir
			truncate -s 4G $dir.img
			mkfs.ext4 -q $dir.img
			mount -o loop $dir.img $dir`, m.name, m.ip, m.dir())
	}
	return shell(ctx, script)
}

func shell(ctx context.Context, script string) error {
	_, err := host.Output(ctx, "", "sh", "-ec", script)
	return err
}

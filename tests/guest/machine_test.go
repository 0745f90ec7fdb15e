package guest

import (
	"bufio"
	"encoding/base64"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/internal/lastrelease"
)

var (
	enabled = flag.Bool("guest", false, "run the tests in a virtual machine")
	kept    = flag.String("files", "", "directory for the packages and programs; what it has is not built again")
)

const (
	root = "../.."
	// waitTimeout is the time for one script. The processor is emulated.
	waitTimeout = 15 * time.Minute
	// accelerator emulates both processors in one thread. With two threads, one processor can run an old translation
	// of code that the kernel has patched on the other, and the kernel panics.
	accelerator = "tcg,thread=single"
	// kernelFlags let systemd wait for the disks as long as a busy host needs.
	kernelFlags = "root=/dev/vda rw console=ttyS0 quiet mitigations=off systemd.default_device_timeout_sec=15min"
	// prelude begins each script. retry repeats a command for up to five minutes.
	prelude = `retry() { local end=$((SECONDS + 300)); until "$@" >/run/retry 2>&1; do [ $SECONDS -lt $end ] || { cat /run/retry; return 1; }; sleep 2; done; }
trap 'echo "failed: $BASH_COMMAND"' ERR
`
)

// onHost runs a script with arguments in the root of the repository.
func onHost(t *testing.T, script string, args ...string) {
	t.Helper()
	cmd := exec.Command("bash", append([]string{"-eo", "pipefail", "-c", script, "bash"}, args...)...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// machine is the running guest.
type machine struct {
	port net.Conn
	in   *bufio.Reader
}

// files returns a disk with the packages of this checkout and of the last release, and with the programs of others.
func files(t *testing.T) string {
	dir, disk := *kept, filepath.Join(t.TempDir(), "files")
	if dir == "" {
		dir = t.TempDir()
	}
	onHost(t, `mkdir -p "$1"
		[ -f "$1/new/SHA256SUMS" ] || go -C tools/dist run . -platforms linux/amd64 -out "$1/new"
		if [ ! -f "$1/old/SHA256SUMS" ]; then
			git archive "$2" | tar -x -C "$3"
			go -C "$3/tools/dist" run . -platforms linux/amd64 -out "$1/old"
		fi
		cp examples/compose/*.yaml "$5" "$6" "$7" "$1"
		mke2fs -q -t ext4 -d "$1" "$4" 1G`,
		dir, lastrelease.Commit, t.TempDir(), disk, testenv.Kubernetes(t, "kubeadm"), testenv.Kubernetes(t, "kubelet"), testenv.Etcd(t, "3.6", "etcd"))
	return disk
}

// boot starts the guest. Nothing changes its disk.
func boot(t *testing.T) *machine {
	if !*enabled {
		t.Skip("needs a virtual machine: make test-guest")
	}
	qemu := testenv.Debian(t, "qemu-system-x86_64", "qemu-system-x86")
	cache := filepath.Join(testenv.Etcd(t, "3.6", "etcd"), "../../../guest")
	onHost(t, `[ "$1/disk" -nt tests/guest/root.sh ] || bash tests/guest/root.sh "$1"`, cache)
	socket, console := filepath.Join(t.TempDir(), "port"), filepath.Join(t.TempDir(), "console")
	cmd := exec.Command(qemu, "-accel", accelerator, "-cpu", "max", "-smp", "2", "-m", "3072", "-nic", "none", "-nodefaults", "-display", "none",
		"-kernel", cache+"/kernel", "-initrd", cache+"/initrd", "-append", kernelFlags,
		"-drive", "file="+cache+"/disk,format=raw,if=virtio,cache=unsafe,snapshot=on", "-drive", "file="+files(t)+",format=raw,if=virtio,readonly=on",
		"-serial", "file:"+console, "-serial", "unix:"+socket+",server=on,wait=on")
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), "TMPDIR="+t.TempDir()), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must.OK(t, cmd.Start())
	t.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait()
		if text, _ := os.ReadFile(console); t.Failed() {
			t.Logf("end of the console:\n%s", cluster.Tail(string(text), 20))
		}
	})
	m := new(machine)
	cluster.Eventually(t, time.Minute, func() (err error) { m.port, err = net.Dial("unix", socket); return err })
	m.in = bufio.NewReader(m.port)
	m.result(t)
	return m
}

// result returns the output up to the next line of the agent, and the exit code in that line.
func (m *machine) result(t *testing.T) (out string, code int) {
	t.Helper()
	must.OK(t, m.port.SetDeadline(time.Now().Add(waitTimeout)))
	for {
		line, err := m.in.ReadString('\n')
		if err != nil {
			t.Fatalf("the guest does not answer: %v\n%s", err, out)
		}
		if _, err := fmt.Sscanf(line, "agent: code %d", &code); err == nil {
			return strings.TrimSpace(out), code
		}
		out += line
	}
}

func (m *machine) send(t *testing.T, script string) {
	t.Helper()
	must.OK(t, m.port.SetDeadline(time.Now().Add(waitTimeout)))
	_, err := fmt.Fprintln(m.port, base64.StdEncoding.EncodeToString([]byte(prelude+script)))
	must.OK(t, err)
}

// run runs a script as root. It must succeed, and print each of the wanted texts.
func (m *machine) run(t *testing.T, script string, want ...string) string {
	t.Helper()
	begin := time.Now()
	m.send(t, script)
	out, code := m.result(t)
	t.Logf("%.0f s", time.Since(begin).Seconds())
	for _, text := range want {
		if code == 0 && !strings.Contains(out, text) {
			out, code = fmt.Sprintf("%s\nthis lacks %q", out, text), -1
		}
	}
	if code != 0 {
		m.send(t, "{ journalctl --no-pager -n 15 -o cat; "+
			"tail -n 5 /var/log/pods/*/*/*.log /var/lib/docker/containers/*/*.log; } 2>/dev/null | cut -c1-600")
		journal, _ := m.result(t)
		t.Fatalf("%s\ncode %d:\n%s\nend of the journal:\n%s", script, code, cluster.Tail(out, 40), journal)
	}
	return out
}

func (m *machine) reboot(t *testing.T) {
	t.Helper()
	m.send(t, "systemctl reboot; sleep infinity")
	for _, code := m.result(t); code != 0; { // the script was killed
		_, code = m.result(t)
	}
}

// manual returns a text that a page of the manual must have.
func manual(t *testing.T, page, text string) string {
	t.Helper()
	all, err := os.ReadFile(filepath.Join(root, "docs", page))
	if must.OK(t, err); !strings.Contains(string(all), text) {
		t.Fatalf("%s no longer has %q", page, text)
	}
	return text + "\n"
}

// block returns the block of code with a text, from a page of the manual.
func block(t *testing.T, page, text string) string {
	t.Helper()
	all, err := os.ReadFile(filepath.Join(root, "docs", page))
	must.OK(t, err)
	for i, part := range strings.Split(string(all), "```") {
		if _, code, _ := strings.Cut(part, "\n"); i%2 == 1 && strings.Contains(code, text) {
			return strings.TrimRight(code, " ")
		}
	}
	t.Fatalf("%s has no block with %q", page, text)
	return ""
}

func writeFile(path, text string) string {
	return fmt.Sprintf("mkdir -p %s\ncat >'%s' <<'END'\n%s\nEND\n", filepath.Dir(path), path, text)
}

package hosts

import (
	"bufio"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// isolatedVariable marks the process that runs in the new namespaces.
const isolatedVariable = "COORDD_TEST_HOSTS_INSIDE"

// probeScript fails if the kernel or the installed programs cannot build a deployment.
const probeScript = `
	ip link add type bridge
	ip link add type veth
	ip address add fd00::1 dev lo
	nft add table inet probe`

// Isolated reports whether the test runs in namespaces of its own. If not, Isolated runs the test again in
// such a process, with these flags, and the caller must return. If that is impossible, it skips the test,
// or fails it if COORDD_TEST_HOSTS is "required".
func Isolated(t *testing.T, flags ...string) bool {
	t.Helper()
	if os.Getenv(isolatedVariable) != "" {
		return true
	}
	if out, err := unshared(probeScript).CombinedOutput(); err != nil {
		stop := t.Skipf
		if os.Getenv("COORDD_TEST_HOSTS") == "required" {
			stop = t.Fatalf
		}
		stop("this test needs root, namespaces, bridges, veth, IPv6, iproute2 and nftables: %v\n%s", err, out)
	}
	testenv.Debian(t, "nginx", "nginx")
	testenv.Debian(t, "haproxy", "haproxy")

	pattern := "^" + strings.ReplaceAll(t.Name(), "/", "$/^") + "$"
	test := []string{must.Get(os.Executable())(t), "-test.v", "-test.run=" + pattern}
	// The shell remains the first process of the namespace, and reaps the workers of killed proxies.
	cmd := unshared(`"$@"; exit`, append(test, flags...)...)
	cmd.Env = append(os.Environ(), isolatedVariable+"=1", "no_proxy=*", "NO_PROXY=*")
	output := must.Get(cmd.StdoutPipe())(t)
	cmd.Stderr = cmd.Stdout
	must.OK(t, cmd.Start())
	passed := false
	for lines := bufio.NewReader(output); ; {
		line, err := lines.ReadBytes('\n')
		_, _ = t.Output().Write(line) // never fails
		passed = passed || strings.Contains(string(line), "--- PASS: "+t.Name()+" ")
		if err != nil {
			break
		}
	}
	if err := cmd.Wait(); err != nil || !passed {
		t.Errorf("the test has not passed in its namespaces: %v", cmd.ProcessState)
	}
	return false
}

// unshared returns a command that runs a script in new namespaces, which end with this process.
func unshared(script string, args ...string) *exec.Cmd {
	namespaces := []string{"--mount", "--net", "--pid", "--kill-child", "--mount-proc"}
	cmd := exec.Command("unshare", slices.Concat(namespaces, []string{"sh", "-ec", script, "sh"}, args)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

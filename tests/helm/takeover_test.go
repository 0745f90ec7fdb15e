package helm

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

var allShapes = flag.Bool("shapes", false, "take over etcd in the shapes of all charts")

// shape is a way in which the chart testdata/etcd runs etcd.
type shape struct {
	values  string // file in examples/statefulset
	etcd    string // release
	size    int
	tls     bool // root has a certificate instead of a password
	probed  bool // a rolling update waits until the member serves
	bitnami bool // the story imitates what the scripts of that image do to a volume
}

// takeovers returns the stories of examples/statefulset/README.md, by namespace.
func takeovers() map[string]func(*site) {
	stories := map[string]func(*site){"apisix": shape{values: "apisix.yaml", etcd: "3.6", size: 3, probed: true, bitnami: true}.story}
	if *allShapes {
		stories["kamaji"] = shape{values: "kamaji.yaml", etcd: "3.5", size: 3, tls: true}.story
		stories["vcluster"] = shape{values: "vcluster.yaml", etcd: "3.6", size: 3, tls: true, probed: true}.story
		stories["single"] = shape{values: "vcluster.yaml", etcd: "3.6", size: 1, tls: true}.story
	}
	return stories
}

func (sh shape) story(s *site) {
	r := installEtcd(s, sh)
	there, back := r.steps("Take over the release"), r.steps("Return a StatefulSet to etcd")[0]
	repair := r.steps("If etcd's image returns")
	r.insistOn("coordd put greeting etcd")
	const list = "coordd member list >list && cut -d, -f1-4 list" // without the client URLs, which only etcd sorts
	members := r.insistOn(list)

	r.stopsWithoutSnapshot(there[0])

	// A rolling update stops at its first pod, unless no probe holds it.
	r.do(there[0])
	if sh.probed {
		r.awaitLog("store-2", 0, "waits until all voters")
		r.has("etcd", 2)
		must.OK(s.t, r.runs("etcd", 2))
	} else {
		cluster.Eventually(s.t, waitTimeout, func() error { return r.runs("coordd", sh.size) })
		r.has("etcd", sh.size)
	}
	r.replacePods(there[1])
	r.awaitLog("store-0", 0, "took over")
	r.has("etcd", sh.size)
	if now := r.insistOn(list); now != members {
		s.t.Errorf("the members were\n%sand are\n%s", members, now)
	}
	r.insistOn("coordd put greeting coordd")
	r.insistOn("coordd status")

	// An upgrade without the values brings etcd back, which must not start.
	last := fmt.Sprint("store-", sh.size-1)
	logged := len(r.log(last))
	r.do("helm upgrade store ./chart --reset-values")
	r.awaitLog(last, logged, "taken-over-by-coordd")
	if sh.probed {
		r.has("coordd", 2)
	}
	if sh.bitnami {
		r.loseMember()
	}
	r.do(repair[0])
	if !sh.probed {
		r.replacePods(there[1])
	}
	cluster.Eventually(s.t, waitTimeout, func() error { return r.runs("coordd", sh.size) })
	r.has("coordd", sh.size)
	if sh.bitnami {
		r.do(r.forLastMember(repair[1]))
		r.insistOn("coordd member list | grep 'started, store-2, .*false$'")
		r.has("coordd", sh.size)
		r.do("cd " + r.bitnamiDir() + " && touch member_id new_member_envs")
	}

	r.checkRefusals(back)
	if sh.size == 1 { // the script can be repeated
		lines := strings.Split(back, and)
		r.do(lines[:3]...)
		back = strings.Join(lines[2:], and)
	}
	r.do(back)
	if sh.bitnami {
		r.do("cd " + r.bitnamiDir() + " && for f in member_id new_member_envs; do test ! -e $f && ls before-restore.*/$f || exit; done")
	}
	r.has("coordd", sh.size)
	must.OK(s.t, r.runs("etcd", sh.size))
	r.insistOn("coordd put greeting again")
	r.has("again", sh.size) // they are one cluster
	r.fails("env -u ETCDCTL_USER -u ETCDCTL_CERT -u ETCDCTL_KEY coordd get greeting", map[bool]string{true: "certificate", false: "user name is empty"}[sh.tls])
}

// release is an installation of testdata/etcd, and a shell with the real kubectl. A port of store-0 is forwarded to it.
type release struct {
	*site
	shape
	scheme string
	env    []string
}

// kubectlScript imitates "kubectl exec -i POD --", which needs a real kubelet, and passes on all other commands.
const kubectlScript = `#!/bin/sh
[ "$1" = exec ] || exec '%s' "$@"
cd '%s'/"$3.cwd" && shift 4 && exec "$@"
`

// installEtcd starts etcd with authentication.
func installEtcd(s *site, sh shape) *release {
	t, bin := s.t, s.t.TempDir()
	r := &release{site: s, shape: sh, scheme: "http://", env: []string{
		"PATH=" + bin + ":/usr/bin:/bin", "HOME=" + s.home, "KUBECONFIG=" + s.home + "/kubeconfig", "ETCDCTL_COMMAND_TIMEOUT=20s", "ETCDCTL_DIAL_TIMEOUT=20s",
	}}
	s.images.Store("example/etcd:"+sh.etcd, testenv.Etcd(t, sh.etcd, "etcd"))
	s.images.Store("busybox:1.37", testenv.Debian(t, "sleep", "coreutils"))
	must.OK(t, errors.Join(
		os.WriteFile(bin+"/kubectl", fmt.Appendf(nil, kubectlScript, testenv.Kubernetes(t, "kubectl"), s.dir), 0o700),
		os.Symlink(testenv.Helm(t), bin+"/helm"), os.Symlink(s.program, bin+"/coordd"),
		os.Symlink(testenv.Etcd(t, sh.etcd, "etcdutl"), bin+"/etcdutl"), os.CopyFS(s.home+"/chart", os.DirFS("testdata/etcd"))))
	write(t, s.home+"/kubeconfig", string(read(t, s.kubeconfig)))
	write(t, s.home+"/coordd.yaml", string(read(t, filepath.Join(root, "examples/statefulset", sh.values))))
	s.issue("keys")
	login, user := []string{"ETCDCTL_USER=root:secret"}, "root:secret"
	if sh.tls {
		pair := s.ca.Issue(t.TempDir(), "root")
		r.scheme, user = "https://", "root --no-password"
		login = []string{"ETCDCTL_CACERT=" + s.ca.File, "ETCDCTL_CERT=" + pair.CertFile, "ETCDCTL_KEY=" + pair.KeyFile}
		// These charts run etcd as root.
		r.do("kubectl label namespace " + s.namespace + " pod-security.kubernetes.io/enforce- pod-security.kubernetes.io/warn-")
	}
	r.env = append(append(r.env, login...), "ETCDCTL_ENDPOINTS="+r.scheme+s.address("store-0", 2379))
	r.do("kubectl config set-context --current --namespace "+s.namespace, "helm install store ./chart", "kubectl rollout status statefulset store")
	r.insistOn("coordd endpoint health --cluster")
	r.insistOn("coordd user add " + user + "; coordd user grant-role root root && coordd auth enable")
	return r
}

// and joins the commands of a step.
const and = " && "

// steps returns the commands in a section of the page. Those that the page joins are one step.
func (r *release) steps(heading string) []string {
	fill := strings.NewReplacer(" &&\n  ", and, "CHART", "./chart", "VERSION", "1.0.0", "REVISION", "1", "3.6", r.etcd)
	text := blocks(r.t, heading, "sh", "examples/statefulset/README.md")
	return strings.Split(strings.TrimSpace(fill.Replace(text)), "\n")
}

// try runs a line in the shell.
func (r *release) try(line string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = r.home, r.env, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", line, err, out)
	}
	return string(out), err
}

// do runs lines that must succeed.
func (r *release) do(lines ...string) {
	r.t.Helper()
	for _, line := range lines {
		begin := time.Now()
		must.Get(r.try(line))(r.t)
		r.t.Logf("%4.1f s: %s", time.Since(begin).Seconds(), line)
	}
}

// insistOn repeats a line until it succeeds, and returns its output.
func (r *release) insistOn(line string) (out string) {
	r.t.Helper()
	cluster.Eventually(r.t, waitTimeout, func() (err error) { out, err = r.try(line); return err })
	return out
}

// fails runs a line that must fail with a text.
func (r *release) fails(line, want string) {
	r.t.Helper()
	if out, err := r.try(line); err == nil || !strings.Contains(out, want) {
		r.t.Fatalf("%s: want an error with %q, got %v", line, want, err)
	}
}

// has checks the value of the key greeting on the first n members.
func (r *release) has(value string, n int) {
	r.t.Helper()
	for i := range n {
		endpoint := r.scheme + r.address(fmt.Sprint("store-", i), 2379)
		if got := r.insistOn("ETCDCTL_ENDPOINTS=" + endpoint + " coordd get greeting"); !strings.HasSuffix(got, "greeting\n"+value+"\n") {
			r.t.Fatalf("store-%d has %q, want %q", i, got, value)
		}
	}
}

// runs waits until the first n pods exist, and returns an error unless they have the image of a program.
func (r *release) runs(program string, n int) error {
	for i := range n {
		var p pod
		cluster.Eventually(r.t, waitTimeout, func() error {
			p = pod{}
			err := r.call(http.MethodGet, r.path(fmt.Sprint("pods/store-", i)), "", &p)
			if p.Metadata.DeletionTimestamp != "" {
				return fmt.Errorf("store-%d is being deleted", i)
			}
			return err
		})
		if image := p.Spec.Containers[0].Image; !strings.Contains(image, "/"+program+":") {
			return fmt.Errorf("store-%d has the image %s, want %s", i, image, program)
		}
	}
	return nil
}

// replacePods repeats the first command, which deletes the pods, until all have coordd's image. Then it runs the rest.
func (r *release) replacePods(step string) {
	r.t.Helper()
	steps := strings.Split(step, and)
	cluster.Eventually(r.t, waitTimeout, func() error { r.do(steps[0]); return r.runs("coordd", r.size) })
	r.do(steps[1:]...)
}

// bitnamiDir returns the data directory of store-2 in Bitnami's chart.
func (r *release) bitnamiDir() string {
	return must.Get(r.claimDir("data-store-2"))(r.t) + "/data"
}

// forLastMember fills in the id and the peer URL of store-2.
func (r *release) forLastMember(line string) string {
	url := r.scheme + r.address("store-2", 2380)
	id, _, _ := strings.Cut(r.insistOn("coordd member list 2>&1 | grep -F "+url+","), ",")
	return strings.NewReplacer("MEMBER_ID", id, "PEER_URL", url).Replace(line)
}

// loseMember does to store-2 what Bitnami's script does after a fatal error of etcd, and lets etcd try to join.
func (r *release) loseMember() {
	remove, add := r.forLastMember("coordd member remove MEMBER_ID"), r.forLastMember("coordd member add store-2 --peer-urls PEER_URL")
	must.OK(r.t, os.Rename(r.bitnamiDir(), r.bitnamiDir()+".lost"))
	r.insistOn(remove)
	r.insistOn(add)
	for range 2 { // the first process may have started earlier
		r.awaitLog("store-2", len(r.log("store-2")), "kubelet: container etcd")
	}
}

// stopsWithoutSnapshot checks that a step fails as a whole if its first command cannot save a snapshot.
func (r *release) stopsWithoutSnapshot(step string) {
	r.t.Helper()
	r.fails(strings.Replace(step, "snapshot save ", "snapshot save /dev/null/", 1), "not a directory")
}

// checkRefusals checks that the way back stops no member and rolls nothing back after a mistake.
func (r *release) checkRefusals(back string) {
	lines := strings.SplitN(back, and, 3)
	r.do(lines[:2]...)
	r.stopsWithoutSnapshot(back) // although an older one exists
	restore := lines[2]
	r.do("sed 1d members.txt >few.txt; sed s/store-/other-/ members.txt >other.txt; head -c 5000 etcd.db >cut.db")
	r.fails(strings.Replace(restore, "members.txt", "few.txt", 1), fmt.Sprintf("has %d pods", r.size))
	r.fails(strings.Replace(restore, "members.txt", "other.txt", 1), "no pod of store")
	r.fails(strings.Replace(restore, "etcd.db", "cut.db", 1), "snapshot missing hash")
	set := "/apis/apps/v1/namespaces/" + r.namespace + "/statefulsets/store"
	const policy = `{"spec":{"persistentVolumeClaimRetentionPolicy":{"whenScaled":%q}}}`
	r.must(r.t, http.MethodPatch, set, fmt.Sprintf(policy, "Delete"), nil)
	r.fails(restore, "would delete its volumes")
	var now struct{ Spec struct{ Replicas int } }
	r.must(r.t, http.MethodPatch, set, fmt.Sprintf(policy, "Retain"), &now)
	if now.Spec.Replicas != r.size {
		r.t.Fatalf("the script has left %d pods", now.Spec.Replicas)
	}
}

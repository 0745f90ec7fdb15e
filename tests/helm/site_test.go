package helm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/tests/cluster"
)

// password has the characters that YAML, a shell, Kubernetes or --user could take for something else.
const password = `0123: "$(POD)" $$ #'`

// site is a namespace with the Pod Security level restricted, and the terminal of its user.
type site struct {
	*kubelet
	t     *testing.T
	ca    *testcert.Authority
	home  string   // working directory, with links into the repository
	login []string // flags with which commands in a pod are root
}

func newSite(t *testing.T, k *kubernetes, namespace string) *site {
	s := &site{t: t, ca: testcert.New(t), home: t.TempDir(), login: []string{"--user=root"}, kubelet: &kubelet{
		kubernetes: k, namespace: namespace, program: cluster.Program(t), dir: t.TempDir(), basePort: testport.Reserve(t, 15),
	}}
	k.must(t, http.MethodPost, "/api/v1/namespaces", fmt.Sprintf(`{"metadata":{"name":%q,"labels":{
"pod-security.kubernetes.io/enforce":"restricted","pod-security.kubernetes.io/warn":"restricted"}}}`, namespace), nil)
	for _, dir := range []string{"examples", "docs"} {
		target, err := filepath.Abs(filepath.Join(root, dir))
		must.OK(t, errors.Join(err, os.Symlink(target, filepath.Join(s.home, dir))))
	}
	write(t, filepath.Join(s.home, "password"), password)
	// Changes of members wait for five election timeouts.
	faster := "extraArgs: [--unsafe-no-fsync, --heartbeat-interval=50, --election-timeout=500, --bcrypt-cost=4]\n"
	write(t, filepath.Join(s.home, "store.yaml"), blocks(t, tlsInstall, "yaml", chartPages...)+faster)
	s.start(t)
	return s
}

// tlsInstall is the heading of the installation with which most stories begin.
const tlsInstall = "Install with cert-manager"

// chartPages have the commands for the chart.
var chartPages = []string{"docs/helm.md", "examples/helm/README.md"}

// blocks returns the fenced blocks of a language in a section of the pages, without the indentation of a list.
func blocks(t *testing.T, heading, language string, pages ...string) (text string) {
	t.Helper()
	fenced := regexp.MustCompile("(?ms)^( *)```" + language + "(\n.*?\n) *```$")
	for _, page := range pages {
		_, section, _ := strings.Cut(string(read(t, root+"/"+page)), "## "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n##")
		for _, m := range fenced.FindAllStringSubmatch(section, -1) {
			text += strings.ReplaceAll(m[2], "\n"+m[1], "\n")[1:]
		}
	}
	if text == "" {
		t.Fatalf("%q have no section %q with a block of %s", pages, heading, language)
	}
	return text
}

// commands returns the commands in a section of the pages.
func (s *site) commands(heading string) []string {
	s.t.Helper()
	text := blocks(s.t, heading, "sh", chartPages...)
	return strings.Split(strings.TrimSpace(strings.ReplaceAll(text, "\\\n", "")), "\n")
}

// follow runs the commands in a section of the page.
func (s *site) follow(heading string) {
	s.t.Helper()
	s.run(s.commands(heading)...)
}

// run runs commands of helm, kubectl and coordd, which must succeed. It returns the output of the last one.
func (s *site) run(lines ...string) (out string) {
	s.t.Helper()
	for _, line := range lines {
		begin := time.Now()
		if args, ok := strings.CutPrefix(line, "kubectl "); ok {
			out = s.kubectl(strings.Fields(args))
		} else if args, ok := strings.CutPrefix(line, "coordd "); ok {
			out = s.coordd(strings.Fields(args)...)
		} else if text, err := s.shell(line); err != nil || strings.Contains(text, "PodSecurity") {
			s.t.Fatalf("%s: %v\n%s", line, err, text)
		} else {
			out = text
		}
		s.t.Logf("%4.1f s: %s", time.Since(begin).Seconds(), line)
	}
	return out
}

// refused runs a command of helm that must fail with a text.
func (s *site) refused(line, want string) {
	s.t.Helper()
	if out, err := s.shell(line); err == nil || !strings.Contains(out, want) {
		s.t.Fatalf("%s: want an error with %q, got %v\n%s", line, want, err, out)
	}
}

// shell runs a command of helm. Meanwhile it issues the certificates that the command asks for.
func (s *site) shell(line string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", "exec "+line)
	cmd.Dir, cmd.SysProcAttr = s.home, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = []string{"PATH=" + filepath.Dir(testenv.Helm(s.t)), "HOME=" + s.home, "KUBECONFIG=" + s.kubeconfig, "HELM_NAMESPACE=" + s.namespace}
	var out []byte
	var err error
	var wg sync.WaitGroup
	wg.Go(func() { out, err = cmd.CombinedOutput(); cancel() })
	every(ctx, 500*time.Millisecond, func() bool { s.issueMissing(); return true })
	wg.Wait()
	return string(out), err
}

// issueMissing creates the Secrets of Certificates that have none, as cert-manager does.
func (s *site) issueMissing() {
	var certificates struct {
		Items []struct {
			Spec struct {
				SecretName string
				DNSNames   []string
			}
		}
	}
	s.insist(s.t, http.MethodGet, "/apis/cert-manager.io/v1/namespaces/"+s.namespace+"/certificates", "", &certificates)
	for _, c := range certificates.Items {
		if _, err := s.secretValue(c.Spec.SecretName, "tls.crt"); err != nil && strings.Contains(err.Error(), "404") {
			s.issue(c.Spec.SecretName, c.Spec.DNSNames...)
		}
	}
}

// issue writes a new certificate to a Secret. It is also valid for the address to which the names are mapped.
func (s *site) issue(name string, hosts ...string) testcert.Pair {
	pair := s.ca.Issue(s.t.TempDir(), "", append(hosts, "127.0.0.1")...)
	s.store(name, map[string][]byte{"tls.crt": read(s.t, pair.CertFile), "tls.key": read(s.t, pair.KeyFile), "ca.crt": read(s.t, s.ca.File)})
	return pair
}

// store creates or replaces a Secret.
func (s *site) store(name string, data map[string][]byte) {
	body, err := json.Marshal(map[string]any{"metadata": map[string]string{"name": name}, "data": data})
	must.OK(s.t, err)
	if s.call(http.MethodPost, s.path("secrets"), string(body), nil) != nil {
		s.must(s.t, http.MethodPut, s.path("secrets/"+name), string(body), nil)
	}
}

// kubectl imitates the commands of that program which the page has.
func (s *site) kubectl(args []string) (out string) {
	s.t.Helper()
	if args[0] == "exec" {
		cluster.Eventually(s.t, waitTimeout, func() (err error) {
			out, err = s.kubectlExec(args)
			return err
		})
		return out
	}
	switch strings.Join(args[:2], " ") {
	case "create secret":
		s.store(args[3], map[string][]byte{args[5]: read(s.t, filepath.Join(s.home, args[5]))})
	case "delete pvc", "delete pod":
		objects := map[string]string{"pvc": "persistentvolumeclaims/", "pod": "pods/"}[args[1]]
		if args[2] == "-l" {
			s.must(s.t, http.MethodDelete, s.path("pods?labelSelector="+args[3]), "", nil)
			break
		}
		for _, name := range slices.DeleteFunc(args[2:], func(a string) bool { return a == "--wait=false" }) {
			s.must(s.t, http.MethodDelete, s.path(objects+name), "", nil)
		}
	case "delete job":
		s.must(s.t, http.MethodDelete, "/apis/batch/v1/namespaces/"+s.namespace+"/jobs/"+args[2]+"?propagationPolicy=Background", "", nil)
	case "wait pod":
		s.awaitNoPods(args[3])
	case "rollout status":
		s.settled(s.replicas())
	case "logs -l":
		var pods struct{ Items []pod }
		s.must(s.t, http.MethodGet, s.path("pods?labelSelector="+args[2]), "", &pods)
		for _, p := range pods.Items {
			out += s.log(p.Metadata.Name)
		}
	default:
		s.t.Fatalf("cannot imitate kubectl %q", args)
	}
	return out
}

// kubectlExec imitates one attempt of "kubectl exec [-i|-it] POD -- coordd ARG... [<FILE]".
func (s *site) kubectlExec(args []string) (string, error) {
	dashes := slices.Index(args, "--")
	name, args := args[dashes-1], args[dashes+2:]
	if file, ok := strings.CutPrefix(args[len(args)-1], "<"); ok {
		return s.execWithInput(name, string(read(s.t, filepath.Join(s.home, file))), args[:len(args)-1]...)
	}
	return s.exec(name, args...)
}

// exec runs coordd in a pod, and types the password.
func (s *site) exec(name string, args ...string) (string, error) {
	return s.execWithInput(name, password+"\n", args...)
}

func (s *site) execWithInput(name, input string, args ...string) (string, error) {
	var p pod
	if err := s.call(http.MethodGet, s.path("pods/"+name), "", &p); err != nil {
		return "", err
	}
	c := p.Spec.Containers[0]
	c.Args = slices.Clone(args)
	if i := slices.Index(args, "--from-pid"); i >= 0 && args[i+1] == "1" {
		pid, runs := s.pids.Load(p.Metadata.UID)
		if !runs {
			return "", fmt.Errorf("the container of %s does not run", name)
		}
		c.Args[i+1] = fmt.Sprint(pid)
	}
	cmd, err := s.command(s.t.Context(), p, c)
	if err != nil {
		return "", err
	}
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("coordd %q: %w: %s", args, err, out)
	}
	return string(out), err
}

// state is what the members agree on.
type state struct {
	Header struct {
		Cluster uint64 `json:"cluster_id"`
	}
	Members []struct {
		ID        uint64
		Name      string
		PeerURLs  []string
		IsLearner bool
	}
}

// members returns the list of members.
func (s *site) members() (now state, err error) {
	out, err := s.exec("store-0", append([]string{"member", "list", "-w=json"}, s.login...)...)
	if err != nil {
		return now, err
	}
	return now, json.Unmarshal([]byte(out), &now)
}

// replicas returns the number of pods that the StatefulSet asks for.
func (s *site) replicas() int {
	var set struct{ Spec struct{ Replicas int } }
	s.must(s.t, http.MethodGet, "/apis/apps/v1/namespaces/"+s.namespace+"/statefulsets/store", "", &set)
	return set.Spec.Replicas
}

// settled waits until n pods are up to date and ready, and the cluster has exactly their members, as voters.
func (s *site) settled(n int) (now state) {
	s.t.Helper()
	begin := time.Now()
	cluster.Eventually(s.t, waitTimeout, func() error {
		var set struct {
			Metadata struct{ Generation int }
			Status   struct{ ObservedGeneration, Replicas, UpdatedReplicas, ReadyReplicas int }
		}
		err := s.call(http.MethodGet, "/apis/apps/v1/namespaces/"+s.namespace+"/statefulsets/store", "", &set)
		if st := set.Status; err != nil || st.ObservedGeneration != set.Metadata.Generation || st.Replicas != n || st.UpdatedReplicas != n || st.ReadyReplicas != n {
			return errors.Join(err, fmt.Errorf("want %d pods, got %+v", n, set))
		}
		if now, err = s.members(); err != nil {
			return err
		}
		var voters []string
		for _, m := range now.Members {
			if !m.IsLearner {
				voters = append(voters, m.Name)
			}
		}
		slices.Sort(voters)
		if len(now.Members) != n || !slices.Equal(voters, []string{"store-0", "store-1", "store-2", "store-3", "store-4"}[:n]) {
			return fmt.Errorf("want %d voters, got %+v", n, now)
		}
		return nil
	})
	s.t.Logf("%4.1f s: until there are %d voters", time.Since(begin).Seconds(), n)
	return now
}

// serves checks that the cluster has n voters and the key of the page, and returns its state.
func (s *site) serves(n int) state {
	s.t.Helper()
	now := s.settled(n)
	if out := s.kubectl(append(strings.Fields("exec -it store-0 -- coordd get greeting"), s.login...)); out != "greeting\nhello\n" {
		s.t.Fatalf("got %q", out)
	}
	return now
}

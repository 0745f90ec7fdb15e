package manual

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v2"

	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/internal/compose"
)

const (
	installPage = "docs/install.md"
	// privateName is the name of a key, its value, and the prefix of a quota.
	privateName = "acme-payroll"
	// probePort serves probePaths to everybody.
	probePort = "2381"
)

var probePaths = []string{"/metrics", "/health", "/livez", "/readyz"}

// installation is a way of installing that the manual shows.
type installation struct {
	// start starts the members, or returns the error with which the installation refuses to.
	start func(machines) error
	// refusal is a part of that error.
	refusal string
	// login has the flags with which the CLI on the first machine is an administrator.
	login string
	// ports are those that the network reaches.
	ports string
	// open is set if the installation has a setting that opens the data to everybody.
	open bool
}

const (
	secretPorts    = "2379 2380 2381"
	memberLogin    = " --cacert ca.pem --cert m1.pem --key m1-key.pem --endpoints https://10.0.0.1:2379"
	chartLogin     = " --cacert etc/clients/ca.crt --cert etc/clients/tls.crt --key etc/clients/tls.key"
	installedLogin = " --secret-file etc/cluster.secret"
)

var installations = map[string]installation{
	"local-cluster":      {start: startLocalCluster},
	"single-member":      {start: startSingleMember},
	"secret":             {start: startWithSecret, login: withSecret, ports: secretPorts},
	"certificates":       {start: startWithCertificates, login: memberLogin, ports: "2379 2380"},
	"docker-run":         {start: startContainer, ports: "2379", open: true},
	"package":            {start: startPackage, refusal: "coordd secret new"},
	"package-secret":     {start: startPackageWithSecret, login: installedLogin, ports: secretPorts},
	"package-insecure":   {start: startInsecurePackage, ports: "2379 2380", open: true},
	"compose":            {start: startCompose, refusal: "SECURITY=secret"},
	"compose-secret":     {start: startComposeWithSecret, login: installedLogin, ports: secretPorts},
	"compose-insecure":   {start: startInsecureCompose, ports: "2379 2380", open: true},
	"chart":              {start: startBareChart, refusal: "set clusterSecret.name"},
	"chart-secret":       {start: startChartWithSecret, login: withSecret, ports: secretPorts},
	"chart-certificates": {start: startChartWithCertificates, login: chartLogin, ports: secretPorts},
	"chart-insecure":     {start: startInsecureChart, ports: secretPorts, open: true},
}

// TestInstallsAreClosed starts each installation, and tries each port and route without a login. A machine stands for a
// container or a pod, and the test for its neighbor in the network, without a firewall or a NetworkPolicy.
func TestInstallsAreClosed(t *testing.T) {
	t.Parallel()
	for name, way := range installations {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.Debian(t, "openssl", "openssl")
			testenv.Helm(t)
			testenv.Compose(t)
			if isolated(t) {
				way.check(t)
			}
		})
	}
}

func (way installation) check(t *testing.T) {
	ms := newMachines(t)
	err := way.start(ms)
	if way.refusal != "" {
		if err == nil || !strings.Contains(err.Error(), way.refusal) {
			t.Fatalf("want a refusal with %q, got %v", way.refusal, err)
		}
		return
	}
	must.OK(t, err)
	m := ms[0]
	m.await(fmt.Sprintf("coordd put %s %[1]s%s", privateName, way.login), "OK")
	m.await("coordd quota set "+privateName+" --bytes 1MiB"+way.login, "")

	ports := m.reachablePorts()
	if got := strings.Join(ports, " "); got != way.ports {
		t.Fatalf("the network reaches the ports %q, want %q", got, way.ports)
	}
	if way.open {
		checkOpen(newStranger(t, m.ip+":2379"))
		return
	}
	for _, port := range ports {
		checkClosed(newStranger(t, m.ip+":"+port), port == probePort)
	}
	m.await("coordd get --print-value-only "+privateName+way.login, "^"+privateName+"\n$")
}

// checkOpen checks that a client needs no login. It also shows that checkClosed would notice an open port.
func checkOpen(s stranger) {
	if body, served := s.request(route{http.MethodGet, "/v1/kv/" + privateName}); !served || !strings.Contains(body, privateName) {
		s.t.Errorf("the key is not served over HTTP: %s", body)
	}
	if !s.call(services.Cluster_MemberList_FullMethodName) {
		s.t.Error("the list of members is not served over gRPC")
	}
}

// checkClosed checks that a port serves nothing, or only probePaths, and that no response names a key or a prefix.
func checkClosed(s stranger, forProbes bool) {
	for _, r := range httpRoutes(s.t, privateName) {
		body, served := s.request(r)
		if public := forProbes && slices.Contains(probePaths, r.path); served && !public {
			s.t.Errorf("%s serves %v without a login", s.address, r)
		} else if public && r.path == "/metrics" && !served {
			s.t.Errorf("%s serves no metrics: %s", s.address, body)
		}
		if strings.Contains(body, privateName) {
			s.t.Errorf("%s names %s in its response to %v", s.address, privateName, r)
		}
	}
	methods := grpcMethods(s.t)
	if !slices.Contains(methods, services.KV_Range_FullMethodName) {
		s.t.Fatalf("the methods are incomplete: %q", methods)
	}
	for _, method := range methods {
		if s.call(method) {
			s.t.Errorf("%s serves %s without a login", s.address, method)
		}
	}
}

func startLocalCluster(ms machines) error {
	m := ms[0]
	m.start("exec " + readPassage(m.t, "docs/quickstart.md", "Start a cluster").code("coordd cluster"))
	return nil
}

func startSingleMember(ms machines) error {
	m := ms[0]
	m.serve(readPassage(m.t, "docs/members.md", "A single member").code("coordd --name"))
	return nil
}

func startWithSecret(ms machines) error {
	ms.found("")
	return nil
}

func startWithCertificates(ms machines) error {
	const page = "docs/tls.md"
	t := ms[0].t
	ms[0].do(readPassage(t, page, "Make certificates").scripts(1)[0])
	ms[0].copyTo("ca.pem m*.pem", ms[1:]...)
	for _, m := range ms {
		m.serve(readPassage(t, page, "Start members").code("coordd --name"))
	}
	return nil
}

// startContainer runs the container for development. It has etcd's flags for an open port, which Docker must publish
// only on loopback.
func startContainer(ms machines) error {
	m := ms[0]
	engine, flags, _ := strings.Cut(readPassage(m.t, installPage, "Image").code("docker run"), "localhost/coordd:VERSION")
	if strings.Count(engine, "--publish ") != strings.Count(engine, "--publish 127.0.0.1:") {
		m.t.Errorf("the container is published to the network: %s", engine)
	}
	m.serve("coordd" + flags)
	return nil
}

// onMachines replaces the directories of packages and containers by those of a machine, and their hosts by addresses.
var onMachines = strings.NewReplacer(
	"/etc/coordd", "etc",
	"/var/lib/coordd", "data",
	"/var/backups/coordd", "backups",
	"m1:", "10.0.0.1:",
	"m2:", "10.0.0.2:",
	"m3:", "10.0.0.3:",
	"store-0.store-members.default.svc:", "10.0.0.1:",
	"store-1.store-members.default.svc:", "10.0.0.2:",
	"store-2.store-members.default.svc:", "10.0.0.3:",
)

// launch starts the member of a package or a container, with its variables and arguments.
func (m *machine) launch(variables, args []string) *process {
	command := "exec env"
	for _, word := range slices.Concat(variables, []string{"coordd"}, args, []string{"--unsafe-no-fsync"}) {
		command += " '" + onMachines.Replace(word) + "'"
	}
	p := m.start(command)
	m.t.Cleanup(func() {
		if m.t.Failed() {
			m.t.Logf("%s: %s", m.name, p)
		}
	})
	return p
}

// launchUnit starts the member with the variables of the packages, after step 2 of the manual and further edits.
func (m *machine) launchUnit(edits ...string) *process {
	join := readPassage(m.t, productionPage, "Start the members").code("COORDD_JOIN=")
	settings := strings.NewReplacer(append(edits, "\nCOORDD_JOIN=", "\n"+join)...).Replace(read(m.t, "tools/dist/files/coordd.env"))
	ofUnit := regexp.MustCompile(`(?m)^Environment=(.*)`).FindStringSubmatch(read(m.t, "tools/dist/files/coordd.service"))[1]
	variables := strings.Fields(strings.ReplaceAll(ofUnit, "%H", m.name))
	return m.launch(append(variables, regexp.MustCompile(`(?m)^\w+=.*`).FindAllString(settings, -1)...), nil)
}

func startPackage(ms machines) error {
	p := ms[0].launchUnit()
	if <-p.done; p.err == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", p.err, p.text("stderr"))
}

func startPackageWithSecret(ms machines) error {
	ms.changeSecretFile(readPassage(ms[0].t, productionPage, "Start the members").code("coordd secret new"))
	for _, m := range ms {
		m.do("install -D -m 640 cluster.secret etc/cluster.secret")
		m.launchUnit()
	}
	return nil
}

func startInsecurePackage(ms machines) error {
	for _, m := range ms {
		m.launchUnit("\nCOORDD_SECRET_FILE", "\n#", "#COORDD_INSECURE", "COORDD_INSECURE")
	}
	return nil
}

// startCompose starts the services of the compose files, which it copies beside the first machine's files.
func startCompose(ms machines) error {
	t := ms[0].t
	ms[0].do(fmt.Sprintf("cp %q/*.yaml .", must.Get(filepath.Abs(root+"/examples/compose"))(t)))
	all, err := compose.Read(t, ms[0].dir)
	if err != nil {
		return err
	}
	for _, m := range ms {
		service := all[m.name]
		for _, port := range service.Ports {
			if port.HostIP != "127.0.0.1" {
				t.Errorf("%s is published at %q", m.name, port.HostIP)
			}
		}
		for _, v := range service.Volumes {
			if v.Type == "bind" {
				m.do(fmt.Sprintf("cp -r %q %s", v.Source, onMachines.Replace(v.Target)))
			}
		}
		var variables []string
		for name, value := range service.Environment {
			variables = append(variables, name+"="+value)
		}
		m.launch(variables, service.Command)
	}
	return nil
}

func startComposeWithSecret(ms machines) error {
	page := readPassage(ms[0].t, installPage, "Image")
	ms[0].do(page.code("mkdir -m") + "\n" + page.code("coordd secret new") + "\n" + page.code("echo SECURITY="))
	return startCompose(ms)
}

func startInsecureCompose(ms machines) error {
	ms[0].do("echo " + readPassage(ms[0].t, installPage, "Image").code("SECURITY=insecure") + " >.env")
	return startCompose(ms)
}

// startChart starts the members of the chart's StatefulSet. The machines must have the files of its Secrets.
func startChart(ms machines, values ...string) error {
	t := ms[0].t
	args := []string{"template", "store", root + "/examples/helm/coordd", "--namespace=default", "--show-only=templates/statefulset.yaml"}
	r := cluster.RunCommand(t, waitTimeout, testenv.Helm(t), append(args, values...)...)
	if r.Code != 0 {
		return fmt.Errorf("helm: %s", r.Stderr)
	}
	for i, m := range ms {
		var set struct {
			Spec struct {
				Template struct {
					Spec struct{ Containers []struct{ Args []string } }
				}
			}
		}
		must.OK(t, yaml.Unmarshal([]byte(strings.ReplaceAll(r.Stdout, "$(POD)", fmt.Sprint("store-", i))), &set))
		m.launch(nil, set.Spec.Template.Spec.Containers[0].Args)
	}
	return nil
}

const chartImage = "--set=image.repository=coordd"

func startBareChart(ms machines) error { return startChart(ms, chartImage) }

func startInsecureChart(ms machines) error {
	return startChart(ms, chartImage, "--set=insecure=true")
}

func startChartWithSecret(ms machines) error {
	page := readPassage(ms[0].t, "docs/helm.md", "Install")
	ms.changeSecretFile(page.code("coordd secret new"))
	for _, m := range ms {
		m.do("install -D -m 440 cluster.secret etc/secret/cluster.secret")
	}
	_, values, _ := strings.Cut(page.code("helm install"), "--set ")
	return startChart(ms, "--set="+values)
}

// startChartWithCertificates issues certificates as cert-manager does. The chart's Job does not run, so the members
// are as they are before it enables authentication.
func startChartWithCertificates(ms machines) error {
	t := ms[0].t
	ca := testcert.New(t)
	for _, m := range ms {
		for use, name := range map[string]string{"clients": "localhost", "peers": "peer.only.store-members.default.svc"} {
			pair := ca.Issue(t.TempDir(), "", name, m.ip, "127.0.0.1")
			m.do(fmt.Sprintf("mkdir -p etc/%[1]s; cd etc/%[1]s; cp %q tls.crt; cp %q tls.key; cp %q ca.crt", use, pair.CertFile, pair.KeyFile, ca.File))
		}
	}
	page := readPassage(t, "examples/helm/README.md", "Install with cert-manager")
	values := filepath.Join(t.TempDir(), "store.yaml")
	must.OK(t, os.WriteFile(values, []byte(regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(page.text)[1]), 0o600))
	return startChart(ms, "--values="+values)
}

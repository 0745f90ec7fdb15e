package helm

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v2"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// The directories of the repository and of the chart, and the general rules.
const (
	root  = "../.."
	chart = root + "/examples/helm/coordd"
	rules = root + "/docs/monitoring/rules.yml"
)

const (
	image      = "--set=image.repository=coordd,image.tag=v1"
	insecure   = "--set=insecure=true"
	everything = "--set=tls.clients.enabled=true,tls.peers.enabled=true,tls.certManager.issuer=ca,auth.enabled=true,auth.secret=root,monitoring.enabled=true"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// helm runs that program without a connection to Kubernetes.
func helm(t *testing.T, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(t.Context(), testenv.Helm(t), args...)
	cmd.Env = []string{"HOME=" + t.TempDir()}
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("helm %q: %w\n%s", args, err, out)
	}
	return out, err
}

// render returns the objects of a release by "kind/name".
func render(t *testing.T, release string, args ...string) map[string]any {
	t.Helper()
	out, err := helm(t, append([]string{"template", release, chart, image, insecure}, args...)...)
	must.OK(t, err)
	objects := map[string]any{}
	for d := yaml.NewDecoder(bytes.NewReader(out)); ; {
		var o any
		d.SetStrict(true)
		if err := d.Decode(&o); errors.Is(err, io.EOF) {
			return objects
		} else if err != nil {
			t.Fatal(err)
		}
		name := fmt.Sprint(at(o, "kind"), "/", at(o, "metadata", "name"))
		if at(o, "kind") == "Job" {
			name = name[:strings.LastIndex(name, "-")] // without its hash
		}
		objects[name] = o
	}
}

// at returns a part of a YAML document, or nil. The steps are keys and indexes.
func at(value any, steps ...any) any {
	for _, step := range steps {
		if list, ok := value.([]any); ok {
			value = list[step.(int)]
		} else {
			object, _ := value.(map[any]any)
			value = object[step]
		}
	}
	return value
}

func TestLint(t *testing.T) {
	for _, values := range [][]string{nil, {image, everything, "--set-file=monitoring.rules=" + rules}, {image, insecure, "--set=offline.args={version}"}} {
		_, err := helm(t, append([]string{"lint", "--strict", chart}, values...)...)
		must.OK(t, err)
	}
}

func TestWrongValues(t *testing.T) {
	for values, want := range map[string]string{
		"image.repository=":           "set image.repository",
		"image.tag=1":                 "tag",
		"replicas=4":                  "replicas",
		"replica=3":                   "replica",
		"data.directory=../x":         "directory",
		"fullnameOverride=1st":        "set fullnameOverride",
		"tls.peers.enabled=true":      "set tls.peers.secret or tls.certManager.issuer",
		"tls.clients.secret=s":        "set tls.clients.enabled",
		"auth.enabled=true":           "set auth.secret",
		"auth.secret=root":            "set auth.enabled",
		"tls.certManager.issuer=ca":   "set tls.clients.enabled",
		"image.repository=r/coordd:1": "move it to image.tag",
		"compaction.mode=revision":    "a number of revisions",
		"archive.url=s3://b/p":        "set archive.secret",
		"archive.url=s3://k:s@b":      "must not contain credentials",
		"archive.restore=true":        "set archive.url",
		"archive.url=/a,archive.restore=true,archive.recipients={age1x}":                                           "set archive.identitySecret",
		"archive.url=s3://b/p,archive.secret=s,archive.restore=true,archive.identitySecret=id":                     "set archive.recipients",
		"archive.url=/a,archive.recipients={AGE-SECRET-KEY-1}":                                                     "public keys",
		"archive.url=backups/store,archive.secret=s":                                                               "must be s3://",
		"archive.url=/ab,extraVolumeMounts[0].mountPath=/a":                                                        "must be s3://",
		"networkPolicy.enabled=false,networkPolicy.clients[0].a=b":                                                 "set networkPolicy.enabled",
		"tls.peers.enabled=true,tls.peers.secret=s,tls.peers.name=n,tls.clients.enabled=true,tls.clients.secret=s": "a Secret of its own",
		"rebuild=ORDER":             "rebuild",
		"offline.member=3":          "below replicas",
		"monitoring.rules=file.yml": "with --set-file",

		"clusterSecret.hosts={a}":                                       "set clusterSecret.name",
		"clusterSecret.name=s,clusterSecret.hosts={a:2379}":             "hosts",
		"clusterSecret.name=s,auth.enabled=true":                        "remove the values tls and auth",
		"clusterSecret.name=coordd-secret-1-" + strings.Repeat("0", 72): "the secret itself",
	} {
		if out, err := helm(t, "template", "store", chart, image, insecure, "--set", values); err == nil || !bytes.Contains(out, []byte(want)) {
			t.Errorf("%s: want an error with %q, got %v", values, want, err)
		}
	}
}

// The chart leaves a port unprotected only with the value insecure.
func TestUnprotectedValues(t *testing.T) {
	const (
		auth    = ",auth.enabled=true,auth.secret=root"
		clients = ",tls.clients.enabled=true,tls.clients.secret=clients"
		peers   = ",tls.peers.enabled=true,tls.peers.secret=peers"
	)
	for values, want := range map[string]string{
		"":               "2379 2380",
		",insecure=null": "2379 2380",
		auth:             "2380",
		clients + auth:   "2380",
		peers:            "2379",
		peers + clients + ",tls.clients.requireCertificate=false": "2379",

		peers + clients:         "",
		peers + auth:            "",
		",clusterSecret.name=s": "",
		",insecure=true":        "",
	} {
		out, err := helm(t, "template", "store", chart, image+values)
		var ports []string
		for _, found := range regexp.MustCompile(`Port (\d+) needs no`).FindAllSubmatch(out, -1) {
			ports = append(ports, string(found[1]))
		}
		if got := strings.Join(ports, " "); got != want || (err == nil) != (want == "") {
			t.Errorf("%q: want a refusal of the ports %q, got %v", values, want, err)
		}
	}
}

func TestTextStaysText(t *testing.T) {
	const odd = "a: \"b\" #c\n- {{ d }} $(POD) $$ \\ é"
	values, err := json.Marshal(map[string]any{
		"extraArgs": []string{"--x=" + odd}, "podAnnotations": map[string]string{"a": odd}, "podLabels": map[string]string{"a": "no"},
		"priorityClassName": "1e3", "auth": map[string]string{"secret": "null", "key": "007"},
		"data":       map[string]any{"quotaBytes": 8 << 30, "storageClass": "off"},
		"compaction": map[string]any{"mode": "revision", "retention": 10_000_000},
	})
	must.OK(t, err)
	file := filepath.Join(t.TempDir(), "values.json")
	write(t, file, string(values))
	objects := render(t, "true", "--namespace=123", "--values", file, "--set=auth.enabled=true")
	set := objects["StatefulSet/true"]
	pod := at(set, "spec", "template")
	login := at(objects["Job/true-setup"], "spec", "template", "spec", "containers", 0, "env", 4, "valueFrom", "secretKeyRef")
	got := []any{
		at(set, "metadata", "name"), at(set, "metadata", "namespace"), at(pod, "metadata", "labels", "app.kubernetes.io/instance"),
		at(pod, "metadata", "annotations", "a"), at(pod, "metadata", "labels", "a"), at(pod, "spec", "priorityClassName"),
		at(set, "spec", "volumeClaimTemplates", 0, "spec", "storageClassName"), at(login, "name"), at(login, "key"),
	}
	if want := []any{"true", "123", "true", odd, "no", "1e3", "off", "null", "007"}; !slices.Equal(got, want) {
		t.Errorf("got %#v\nwant %#v", got, want)
	}
	args := at(pod, "spec", "containers", 0, "args").([]any)
	for _, want := range []any{"--x=" + strings.ReplaceAll(odd, "$", "$$"), "--quota-backend-bytes=8589934592", "--auto-compaction-retention=10000000"} {
		if !slices.Contains(args, want) {
			t.Errorf("%q is not in %q", want, args)
		}
	}
}

func TestArchive(t *testing.T) {
	values := "--set=archive.url=s3://b/p?region=r,archive.secret=keys,archive.restore=true,archive.recipients={age1a,age1b},archive.identitySecret=id"
	members := at(render(t, "store", values)["StatefulSet/store"], "spec", "template", "spec")
	args := at(members, "containers", 0, "args").([]any)
	for _, want := range []any{"--backup-url=s3://b/p?region=r", "--backup-retention=7d", "--backup-recipients=age1a,age1b", "--backup-restore",
		"--backup-identity-file=/etc/coordd/archive/identity"} {
		if !slices.Contains(args, want) {
			t.Errorf("%q is not in %q", want, args)
		}
	}
	job := at(render(t, "store", values, "--set=offline.args={backup},offline.extraEnv[0].name=X,serviceAccountName=s3")["Job/store-offline"], "spec", "template", "spec")
	if got := fmt.Sprintln(at(job, "serviceAccountName"), at(job, "containers", 0, "env", 2)); got != "s3 map[name:X]\n" {
		t.Errorf("the Job has %s", got)
	}
	render(t, "store", "--set=archive.url=/nfs/store,extraVolumeMounts[0].mountPath=/nfs")
	for _, pod := range []any{members, job} {
		text := fmt.Sprint(pod)
		for _, want := range []string{"key:AWS_SECRET_ACCESS_KEY name:keys", "secretName:id", "mountPath:/etc/coordd/archive"} {
			if !strings.Contains(text, want) {
				t.Errorf("%s is not in %s", want, text)
			}
		}
	}
}

func TestOtherFormsOfArchiveValues(t *testing.T) {
	const values = "--set=archive.url=s3://b/p,archive.secret=keys,"
	render(t, "store", values+"archive.retention=2w")
	render(t, "store", values+"archive.restore=true,archive.identitySecret=id,extraArgs={--backup-recipients=age1a}")
}

func TestOnlyRestoresGetThePrivateKey(t *testing.T) {
	const values = "--set=archive.url=s3://b/p,archive.secret=keys,archive.recipients={age1a},archive.identitySecret=id,"
	for _, c := range []struct {
		more, object  string
		key, required bool
	}{
		{"archive.restore=false", "StatefulSet/store", false, false},
		{"archive.restore=true", "StatefulSet/store", true, false},
		{"archive.restoreRequired=true", "StatefulSet/store", true, true},
		{"extraArgs={--backup-restore,--backup-identity-file=/etc/coordd/archive/identity}", "StatefulSet/store", true, false},
		{"rebuild=on=store-0/seen=1/cluster=0000000000000001", "StatefulSet/store", true, false},
		{"offline.args={backup}", "Job/store-offline", true, false},
	} {
		pod := fmt.Sprint(render(t, "store", values+c.more)[c.object])
		for text, want := range map[string]bool{"secretName:id": c.key, "mountPath:/etc/coordd/archive": c.key, "--backup-restore-required": c.required} {
			if strings.Contains(pod, text) != want {
				t.Errorf("%s: %s has %q: %v", c.more, c.object, text, !want)
			}
		}
	}
}

func TestOfflineJobHasSettingsOfMember(t *testing.T) {
	const values = `--set-json={"extraArgs":["--log-level=debug"],"extraEnv":[{"name":"A","value":"member"},{"name":"B"}],
"extraVolumes":[{"name":"v"}],"extraVolumeMounts":[{"name":"v","mountPath":"/v"}],
"offline":{"member":1,"extraEnv":[{"name":"A","value":"job"}],"extraVolumes":[{"name":"v"}]}}`
	pod := func(object string, more ...string) any {
		return at(render(t, "store", append([]string{everything, values}, more...)...)[object], "spec", "template", "spec")
	}
	member, job := pod("StatefulSet/store"), pod("Job/store-offline", "--set=offline.args={rebuild,--}")
	want := append([]any{"rebuild", "--"}, at(member, "containers", 0, "args").([]any)...)
	if got := at(job, "containers", 0, "args"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
	for _, mount := range at(member, "containers", 0, "volumeMounts").([]any) {
		if !strings.Contains(fmt.Sprint(job), fmt.Sprint(mount)) {
			t.Errorf("the Job lacks the mount %v", mount)
		}
	}
	env := fmt.Sprint(at(job, "containers", 0, "env"))
	if env != "[map[name:POD value:store-1] map[name:B] map[name:A value:job]]" {
		t.Errorf("the Job has the variables %s", env)
	}
	if volumes := fmt.Sprint(at(job, "volumes")); strings.Count(volumes, "map[name:v]") != 1 {
		t.Errorf("the Job has the volumes %s", volumes)
	}
	other := fmt.Sprint(pod("Job/store-offline", "--set=offline.args={rebuild}"))
	if strings.Contains(other, "peers") || strings.Contains(other, "name:B") {
		t.Errorf("without --, the Job has settings of the member: %s", other)
	}
}

// kubectl apply cannot change a Job.
func TestJobsOfOtherValuesHaveOtherNames(t *testing.T) {
	name := func(values string) any { return at(render(t, "store", values)["Job/store-setup"], "metadata", "name") }
	if a, b := name("--set=replicas=3"), name("--set=replicas=5"); a == b || a != name("--set=replicas=3") {
		t.Errorf("the names are %v and %v", a, b)
	}
}

// The name of a Job can end with a hash, so the page must select its pods by the chart's labels.
func TestPageSelectsOfflineJob(t *testing.T) {
	_, section, _ := strings.Cut(string(read(t, root+"/examples/helm/README.md")), "## Run a command while the members are stopped")
	_, command, _ := strings.Cut(section, "kubectl logs -l ")
	selector, _, _ := strings.Cut(command, " ")
	labels := at(render(t, "store", "--set=offline.args={version}")["Job/store-offline"], "spec", "template", "metadata", "labels")
	for label := range strings.SplitSeq(selector, ",") {
		if key, value, _ := strings.Cut(label, "="); at(labels, key) != value {
			t.Errorf("the page selects %q, but the pods have %v", label, labels)
		}
	}
}

func TestFurtherValues(t *testing.T) {
	objects := render(t, "store", everything, "--namespace=ns", "--set=service.type=NodePort,service.annotations.a=b,data.annotations.c=d,data.whenDeleted=Delete",
		`--set-json=offline={"args":["version"],"extraVolumes":[{"name":"x"}],"extraVolumeMounts":[{"name":"x"}]}`,
		`--set-json=networkPolicy.clients=[{"ipBlock":{"cidr":"10.0.0.0/8"}}]`)
	set, job, rules := at(objects["StatefulSet/store"], "spec"), at(objects["Job/store-offline"], "spec", "template", "spec"), at(objects["NetworkPolicy/store"], "spec", "ingress")
	got := fmt.Sprintln(at(objects["Service/store"], "spec", "type"), at(objects["Service/store"], "metadata", "annotations"),
		at(set, "volumeClaimTemplates", 1, "metadata", "annotations"), at(set, "persistentVolumeClaimRetentionPolicy"),
		at(job, "volumes", 0), at(job, "containers", 0, "volumeMounts", 3), at(rules, 1, "from", 1), at(rules, 2))
	if want := "NodePort map[a:b] map[c:d] map[whenDeleted:Delete whenScaled:Retain] map[name:x] map[name:x] map[ipBlock:map[cidr:10.0.0.0/8]] " +
		"map[ports:[map[port:metrics]]]\n"; got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	// Values of an earlier release, with --reuse-values.
	if render(t, "store", "--set=networkPolicy.enabled=null,networkPolicy.onlyListed=true,archive=null,service=null,rebuild=null")["NetworkPolicy/store"] == nil {
		t.Error("there is no NetworkPolicy")
	}
	names := at(objects["Certificate/store-clients"], "spec", "dnsNames").([]any)
	if !slices.Contains(names, "localhost") || !slices.Contains(names, "store.ns.svc.cluster.local") {
		t.Errorf("the certificate has %v", names)
	}
}

// Whatever selects pods must select the members, and no pod of a Job.
func TestSelectors(t *testing.T) {
	objects := render(t, "store", everything, `--set-json=topologySpreadConstraints=[{"maxSkew":1,"topologyKey":"zone"}]`)
	member, job := at(objects["StatefulSet/store"], "spec", "template"), at(objects["Job/store-setup"], "spec", "template")
	for name, selector := range map[string]any{
		"clients":       at(objects["Service/store"], "spec", "selector"),
		"members":       at(objects["Service/store-members"], "spec", "selector"),
		"budget":        at(objects["PodDisruptionBudget/store"], "spec", "selector", "matchLabels"),
		"monitor":       at(objects["PodMonitor/store"], "spec", "selector", "matchLabels"),
		"policy":        at(objects["NetworkPolicy/store"], "spec", "podSelector", "matchLabels"),
		"peers":         at(objects["NetworkPolicy/store"], "spec", "ingress", 0, "from", 0, "podSelector", "matchLabels"),
		"spread":        at(member, "spec", "topologySpreadConstraints", 0, "labelSelector", "matchLabels"),
		"anti-affinity": at(member, "spec", "affinity", "podAntiAffinity", "requiredDuringSchedulingIgnoredDuringExecution", 0, "labelSelector", "matchLabels"),
	} {
		if !reflect.DeepEqual(selector, at(member, "metadata", "labels")) || at(selector, "app.kubernetes.io/component") == at(job, "metadata", "labels", "app.kubernetes.io/component") {
			t.Errorf("%s selects %v", name, selector)
		}
	}
	headless := objects[fmt.Sprint("Service/", at(objects["StatefulSet/store"], "spec", "serviceName"))]
	if at(headless, "spec", "clusterIP") != "None" || at(headless, "spec", "publishNotReadyAddresses") != true {
		t.Errorf("members that are not ready have no names: %v", headless)
	}
}

// podAlerts are tests for promtool. The second pod vanishes after the third, and at last the first.
const podAlerts = `
rule_files: [rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="JOB",instance="store-0"}', values: 1x29 stale}
      - {series: 'up{job="JOB",instance="store-1"}', values: 1x19 stale}
      - {series: 'up{job="JOB",instance="store-2"}', values: 1x9 stale}
    promql_expr_test:
      - {eval_time: 9m, expr: 'count(ALERTS)', exp_samples: []}
      - {eval_time: 19m, expr: &firing 'count by (alertname) (ALERTS{job="JOB",alertstate="firing"})', exp_samples: [{labels: '{alertname="CoorddMemberDown"}', value: 1}]}
      - {eval_time: 29m, expr: *firing, exp_samples: [&lost {labels: '{alertname="CoorddQuorumLost"}', value: 1}]}
      - {eval_time: 39m, expr: *firing, exp_samples: [*lost]}
`

func TestAlerts(t *testing.T) {
	objects := render(t, "store", everything, "--set-file=monitoring.rules="+rules)
	var want any
	must.OK(t, yaml.Unmarshal(read(t, rules), &want))
	if got := at(objects["PrometheusRule/store-general"], "spec"); !reflect.DeepEqual(got, want) {
		t.Errorf("the chart has changed the rules: %v", got)
	}
	job := fmt.Sprint(at(objects["PodMonitor/store"], "spec", "podMetricsEndpoints", 0, "relabelings", 0, "replacement"))
	if !strings.HasPrefix(job, "coordd") {
		t.Errorf("the rules ignore the job %q", job)
	}
	promtool := testenv.Debian(t, "promtool", "prometheus")
	dir := t.TempDir()
	own, err := yaml.Marshal(at(objects["PrometheusRule/store"], "spec"))
	must.OK(t, err)
	write(t, dir+"/rules.yml", string(own))
	write(t, dir+"/test.yml", strings.ReplaceAll(podAlerts, "JOB", job))
	if r := cluster.RunCommand(t, waitTimeout, promtool, "test", "rules", dir+"/test.yml"); r.Code != 0 {
		t.Error(r.Stdout, r.Stderr)
	}
}

// A null removes the chart's default. With --reuse-values, Helm takes the defaults from the last release, which lack that
// key, and so the null itself reaches the schema.
func TestReusedNull(t *testing.T) {
	for _, key := range []string{"resources", "podSecurityContext"} {
		reused := t.TempDir()
		must.OK(t, os.CopyFS(reused, os.DirFS(chart)))
		var defaults map[string]any
		must.OK(t, yaml.Unmarshal(read(t, chart+"/values.yaml"), &defaults))
		delete(defaults, key)
		write(t, reused+"/values.yaml", string(must.Get(yaml.Marshal(defaults))(t)))
		values := "--set=clusterSecret.name=s," + key + "=null"
		if _, err := helm(t, "template", "store", reused, image, values); err != nil {
			t.Error(err)
		}
	}
}

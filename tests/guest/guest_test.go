package guest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/embed"
)

// TestGuest has steps that use one machine. Those up to "archive" build on each other.
func TestGuest(t *testing.T) {
	m := boot(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T, *machine)
	}{
		{"install", install}, {"upgrade", upgrade}, {"reboot", reboot}, {"restore", restore}, {"archive", archive},
		{"waiting", waiting}, {"takeover", takeover}, {"memory", memory}, {"compose", compose}, {"kubelet", kubelet},
	} {
		t.Run(step.name, func(t *testing.T) { step.run(t, m) })
	}
}

const (
	// current installs the package of this checkout, for steps that run alone, and stops its member.
	current = "command -v coordd || dpkg -i /files/new/*.deb\nsystemctl disable --now coordd\n"
	serves  = "retry coordd endpoint health\n"
)

// composePage has the steps for an order with Compose. Its path is relative to the manual.
const composePage = "../examples/compose/README.md"

func install(t *testing.T, m *machine) {
	m.run(t, "cd /files/old; DEBIAN_FRONTEND=noninteractive "+manual(t, "production.md", "apt install ./coordd_*_linux_amd64.deb"), "to run a member")
	m.run(t, "sed -i 's/^COORDD_JOIN=/&10.0.0.1:2380/; s/^COORDD_EXPECT=3/COORDD_EXPECT=1/' /etc/coordd/coordd.env\n"+
		manual(t, "production.md", "systemctl enable --now --no-block coordd")+serves+"coordd put k old; coordd status", "is healthy")
}

func upgrade(t *testing.T, m *machine) {
	m.run(t, "before=$(systemctl show -P MainPID coordd); cd /files/new\nDEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=a "+
		manual(t, "install.md", "apt -o Dpkg::Options::=--force-confold install ./coordd_*_linux_amd64.deb")+
		`[ "$before" = "$(systemctl show -P MainPID coordd)" ]`, "still runs the previous program")
	m.run(t, manual(t, "install.md", "systemctl restart coordd")+"coordd status; coordd get k; dpkg-query -W coordd", "k\nold", embed.Version+"\n", "coordd\t"+embed.Version)
}

func reboot(t *testing.T, m *machine) {
	m.reboot(t)
	m.run(t, serves+"coordd get k", "k\nold")
}

func restore(t *testing.T, m *machine) {
	steps := "coordd snapshot save backup.db; coordd put k mistake\n"
	steps += manual(t, "recovery.md", "coordd snapshot verify backup.db")
	stop := manual(t, "recovery.md", "systemctl stop coordd")
	start := manual(t, "recovery.md", "systemctl start coordd")
	rebuild := strings.TrimSpace(manual(t, "recovery.md", "coordd rebuild --use backup.db")) + " --yes --on $(uname -n)\n"
	m.run(t, steps+stop+rebuild+start+serves+"coordd get k", "k\nold")

	// Scripts for etcd restore into an empty directory.
	steps = "coordd snapshot save backup.db; coordd put k mistake\n" + stop + "rm -r /var/lib/coordd/member*\n"
	steps += "coordd snapshot restore backup.db --env-file /etc/coordd/coordd.env --data-dir /var/lib/coordd\n"
	steps += "chown -R coordd:coordd /var/lib/coordd\n" + start
	m.run(t, steps+serves+"coordd get k", "k\nold")
	m.run(t, "echo COORDD_BACKUP_DIR=/srv/backups >>/etc/coordd/coordd.env; systemctl restart coordd\n"+
		"retry sh -c 'coordd status | grep degraded'; coordd status || coordd doctor || true", "the last attempt has failed", "backup-fails")
}

// archive verifies an archive with the unit of the timer, and rebuilds the member from it after the loss of its disk.
func archive(t *testing.T, m *machine) {
	m.run(t, `install -d -o coordd -g coordd /srv/archive
		sed -i '/^COORDD_BACKUP_DIR=/d' /etc/coordd/coordd.env
		echo COORDD_BACKUP_URL=/srv/archive >>/etc/coordd/coordd.env
		`+writeFile("/etc/systemd/system/coordd.service.d/archive.conf", "[Service]\nReadWritePaths=/srv/archive")+
		"systemctl daemon-reload; systemctl restart coordd; retry coordd backup verify /srv/archive; coordd put k archived")
	m.run(t, manual(t, "production.md", "systemctl start coordd-backup-verify")+
		manual(t, "production.md", "systemctl enable --now coordd-backup-verify.timer")+
		"systemctl list-timers; systemctl disable --now coordd-backup-verify.timer", "coordd-backup-verify.service")
	m.run(t, "systemctl stop coordd; rm -r /var/lib/coordd/*; coordd rebuild --yes --on $(uname -n); systemctl start coordd\n"+
		serves+"coordd get k; sed -i '/^COORDD_BACKUP_URL=/d' /etc/coordd/coordd.env", "k\narchived")
}

// waiting boots with a member whose cluster is missing.
func waiting(t *testing.T, m *machine) {
	m.run(t, "systemctl stop coordd; rm -r /var/lib/coordd/*; sed -i 's/^COORDD_EXPECT=1/COORDD_EXPECT=3/' /etc/coordd/coordd.env")
	m.reboot(t)
	m.run(t, "retry systemctl is-active multi-user.target; retry sh -c 'systemctl status coordd | grep \"1 of 3\"'\n"+
		"systemctl show -p ActiveState -p NRestarts coordd", "ActiveState=activating", "NRestarts=0")
}

func takeover(t *testing.T, m *machine) {
	m.run(t, current+"systemctl start etcd; coordd put k etcd\n"+
		writeFile("/etc/systemd/system/etcd.service.d/override.conf", block(t, "migration.md", "ExecStart="))+
		"systemctl daemon-reload\n"+strings.TrimSpace(manual(t, "migration.md", "systemctl restart --no-block"))+" etcd\n"+
		"retry sh -c 'coordd status | grep "+embed.Version+"'; coordd get k; dpkg -i /files/new/*.deb", "k\netcd", "systemctl restart etcd")
	m.run(t, "systemctl restart etcd; coordd get k; systemctl stop etcd; rm -r /var/lib/etcd/*", "k\netcd")
}

func memory(t *testing.T, m *machine) {
	const state = "systemctl show -p Result -p ActiveState -p MemoryPeak limited"
	m.run(t, current+"systemd-run --unit limited -p Type=notify -p MemoryMax=200M -p MemorySwapMax=0 coordd --data-dir /var/tmp/limited")
	t.Log(m.run(t, "coordd bench put --clients 64 --keys 64 --operations 128 --value-size 1048576 --rate 0 --duration 0 --command-timeout 5m | tail -n 12 || true\n"+state,
		"Result=success", "ActiveState=active"))
	t.Log(m.run(t, `for i in $(seq 40); do head -c 1048576 /dev/zero | coordd put large/$i --command-timeout 1m >/dev/null; done
		for i in $(seq 8); do (coordd get large/ --prefix --command-timeout 10m | wc -c >/run/read$i) & done; wait
		[ "$(cat /run/read? | awk '$1 > 40 * 1048576' | wc -l)" = 8 ]
		`+state+"; systemctl stop limited; rm -r /var/tmp/limited", "Result=success", "ActiveState=active"))
}

// slowCompose gives the containers the time that an emulated processor on a busy host needs.
const slowCompose = `x-slow: &slow
  environment:
    {COORDD_HEARTBEAT_INTERVAL: 500, COORDD_ELECTION_TIMEOUT: 5000, ETCDCTL_DIAL_TIMEOUT: 1m, ETCDCTL_COMMAND_TIMEOUT: 1m}
  healthcheck: {interval: 10m, timeout: 5m, start_period: 15m, start_interval: 20s}
services: {m1: *slow, m2: *slow, m3: *slow}`

// patient keeps the commands of a script from timing out on an emulated processor.
const patient = "export ETCDCTL_DIAL_TIMEOUT=1m ETCDCTL_COMMAND_TIMEOUT=1m\n"

func compose(t *testing.T, m *machine) {
	m.run(t, current+"systemctl start docker; cd /files/new\n"+manual(t, "install.md", "docker load --input coordd_*_linux_amd64.image.tar")+
		"for m in m1 m2 m3; do docker tag localhost/coordd:"+embed.Version+" coordd-$m; done") // the guest cannot build
	const (
		begin = patient + `export SECURITY=insecure COMPOSE_FILE=/files/compose.yaml:/run/slow.yaml
			docker() { if [ "$2" = up ]; then command docker "$@" --no-build; else command docker "$@"; fi; }
			`
		check = "retry sh -c 'coordd status | grep \"3 of 3 work\"'; coordd get k\n"
	)
	up := manual(t, "install.md", "docker compose up --detach --wait")
	// After a failure, the containers would keep the port and the processors from the next step.
	defer m.run(t, begin+"docker compose down --volumes")
	m.run(t, writeFile("/run/slow.yaml", slowCompose)+begin+up+
		"retry "+manual(t, "install.md", "docker compose exec m1 coordd status")+"cat /run/retry; coordd put k v", "3 of 3 work")

	plan := strings.TrimSpace(block(t, composePage, "exec m1 coordd rebuild"))
	set := block(t, composePage, "COORDD_REBUILD=")
	orders := "docker inspect $(docker compose ps --quiet) | grep -c COORDD_REBUILD=on= || true"

	// Two members lose their volumes.
	m.run(t, begin+`docker compose exec m1 coordd snapshot save /var/lib/coordd/backup.db; coordd put k later
		docker compose rm --stop --force m2 m3; docker volume rm coordd_m2 coordd_m3; docker compose up --detach`)
	order := orderIn(t, m.run(t, begin+"retry "+plan+"; cat /run/retry"))
	m.run(t, begin+strings.Replace(set, "ORDER", order, 1)+check+"echo orders: $("+orders+")", "k\nlater", "orders: 3")
	m.run(t, begin+up+check+"echo orders: $("+orders+")", "k\nlater", "orders: 0")

	// A snapshot replaces the data of all members. The plan needs no running member.
	plan = strings.Replace(block(t, composePage, "compose run"), "https:", "http:", 1)
	plan = strings.Replace(plan, "--dry-run", "--dry-run --use /var/lib/coordd/backup.db", 1)
	// It fails, because the other members serve.
	order = orderIn(t, m.run(t, begin+"docker compose stop m1\n"+strings.TrimSpace(plan)+" || true", "m1 at http://m1:2380"))
	m.run(t, begin+strings.Replace(set, "ORDER", order, 1)+check, "k\nv")
}

var orderLine = regexp.MustCompile(`(?m)^ +(on=\S+)\r?$`)

// orderIn returns the order that a plan prints.
func orderIn(t *testing.T, plan string) string {
	t.Helper()
	found := orderLine.FindStringSubmatch(plan)
	if found == nil {
		t.Fatalf("the plan has no order:\n%s", plan)
	}
	return found[1]
}

const (
	kubeadmConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.0.0.1}
patches: {directory: /etc/kubernetes/patches}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.0`
	kubeletConfig = `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
staticPodPath: /etc/kubernetes/manifests
cgroupDriver: cgroupfs
authentication: {webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
enableServer: false`
	containerdConfig = `version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"`
)

// kubelet replaces etcd in kubeadm's static pod: by the mount of the manual, and then by the image.
func kubelet(t *testing.T, m *machine) {
	const manifest = "/files/kubeadm init phase etcd local --config kubeadm.yaml\n"
	m.run(t, current+writeFile("./kubeadm.yaml", kubeadmConfig)+writeFile("/etc/kubelet.yaml", kubeletConfig)+
		writeFile("/etc/containerd/config.toml", containerdConfig)+`systemctl restart containerd docker; mkdir -p /etc/kubernetes/patches
		for c in ca server peer healthcheck-client; do /files/kubeadm init phase certs etcd-$c --config kubeadm.yaml; done
		`+manifest+`image=$(awk '$1 == "image:" { print $2 }' /etc/kubernetes/manifests/etcd.yaml)
		mkdir -p pause/bin etcd/usr/local/bin; cp /usr/bin/busybox pause/bin; cp /files/etcd etcd/usr/local/bin
		for library in $(ldd /files/etcd | grep -o '/[^ ]*'); do cp --parents "$library" etcd; done
		tar -c -C pause . | docker import -c 'ENTRYPOINT ["/bin/busybox", "sleep", "100000"]' - localhost/pause:1
		tar -c -C etcd . | docker import -c 'ENV PATH=/usr/local/bin' - "$image"
		docker save localhost/pause:1 "$image" | ctr --namespace k8s.io images import -
		systemctl stop docker.socket docker
		`+strings.TrimSpace(manual(t, "install.md", "ctr --namespace k8s.io images import"))+` /files/new/coordd_*_linux_amd64.image.tar
		systemd-run --unit kubelet /files/kubelet --config /etc/kubelet.yaml`)
	client := "export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=/etc/kubernetes/pki/etcd/ca.crt \\\n" +
		"           ETCDCTL_CERT=/etc/kubernetes/pki/etcd/healthcheck-client.crt ETCDCTL_KEY=/etc/kubernetes/pki/etcd/healthcheck-client.key"
	client = manual(t, "kubernetes.md", client)
	m.run(t, client+serves+"coordd put k etcd; mkdir -m 700 /etc/kubernetes/saved\n"+manual(t, "kubernetes.md", "coordd endpoint health --cluster")+
		manual(t, "kubernetes.md", "coordd snapshot save /etc/kubernetes/saved/before-coordd.db"))

	const patch = "/etc/kubernetes/patches/etcd+strategic.yaml"
	runs := func(image string) string {
		return fmt.Sprintf(`retry sh -c 'coordd status | grep %s && for t in $(ctr -n k8s.io tasks ls -q); do ctr -n k8s.io containers info $t; done | grep "Image.*%s"'
			coordd get k; curl -fs http://127.0.0.1:2381/readyz; curl -fs http://127.0.0.1:2381/livez`, embed.Version, image)
	}
	m.run(t, client+"cp /usr/bin/coordd /usr/local/bin/coordd\n"+writeFile(patch, block(t, "kubernetes.md", "volumeMounts:"))+manifest+runs("etcd"), "k\netcd")
	image := "localhost/coordd:" + embed.Version
	m.run(t, client+writeFile(patch, "spec: {containers: [{name: etcd, image: '"+image+"'}]}")+manifest+runs(image), "k\netcd")
	rebuildStaticPods(t, m, patient+client)
}

// secondPod adds a member on the same node, with the first one's manifest at other ports and in another directory.
const secondPod = `cd /etc/kubernetes/manifests
	retry coordd member add second --peer-urls https://10.0.0.1:2390
	sed -e 's/2379/2389/g; s/2380/2390/g; s/2381/2391/g; s#/var/lib/etcd#&2#' \
		-e 's/^  name: etcd$/&2/; s/--name=.*/--name=second/' \
		-e 's#--initial-cluster=.*#--initial-cluster=guest=https://10.0.0.1:2380,second=https://10.0.0.1:2390#' \
		-e '/^    - etcd$/a\    - --initial-cluster-state=existing' etcd.yaml >../etcd2.yaml
	mv ../etcd2.yaml .
`

// rebuildStaticPods restores a snapshot in a cluster of two static pods, and then recovers it from a lost quorum.
func rebuildStaticPods(t *testing.T, m *machine, client string) {
	const (
		first, second = "/etc/kubernetes/manifests/etcd.yaml", "/etc/kubernetes/manifests/etcd2.yaml"
		ready         = "retry sh -c 'coordd status | grep \"2 of 2 work\"'\n" +
			"retry curl -fs http://127.0.0.1:2381/readyz; retry curl -fs http://127.0.0.1:2391/readyz; coordd get k\n"
	)
	// restarted waits until both members run, and n of them have an order.
	restarted := func(n int) string {
		return fmt.Sprintf("count() { [ $(pgrep -cx etcd) = 2 ] && [ $(pgrep -ax etcd | grep -c -e --rebuild=) = %d ]; }\n"+
			"retry count\n", n)
	}
	plan := block(t, "kubernetes.md", "coordd rebuild --dry-run")
	set, remove := block(t, "kubernetes.md", "--rebuild=ORDER"), block(t, "kubernetes.md", "--rebuild=/d' ")
	follow := func(plan, want string) {
		set := strings.Replace(set, "ORDER", orderIn(t, m.run(t, client+plan)), 1)
		m.run(t, client+strings.Replace(set, first, second, 1)+set+restarted(2)+ready, want)
		m.run(t, client+remove+restarted(1)+ready+strings.Replace(remove, first, second, 1)+restarted(0)+ready, want)
	}
	m.run(t, client+secondPod+ready+"coordd snapshot save /var/lib/etcd/backup.db; coordd put k mistake")
	// This plan fails, because the cluster serves.
	restore := strings.Replace(plan, "--dry-run", "--dry-run --use /var/lib/etcd/backup.db", 1)
	follow(strings.TrimSpace(restore)+" || true", "k\netcd")

	m.run(t, client+"coordd put k later; mv "+second+" .; retry sh -c '[ $(pgrep -cx etcd) = 1 ]'\n"+
		"rm -r /var/lib/etcd2; mv etcd2.yaml "+second)
	follow("retry "+plan+"cat /run/retry", "k\nlater")
}

package manual

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	secretPage = "docs/secret.md"
	withSecret = " --secret-file cluster.secret"
	readShop   = "coordd get /shop/open --credentials shop/"
	readOld    = "coordd get /shop/open --credentials old/"
)

// TestThreeMachines runs a cluster with a secret, which then loses a disk and grows.
func TestThreeMachines(t *testing.T) {
	t.Parallel()
	if !isolated(t) {
		return
	}
	ms, fourth := newMachines(t), newMachine(t, 4)
	member := ms.found("")
	ms.checkSecure()
	ms[0].copyTo("cluster.secret shop", ms[2], fourth)

	t.Log("a lost disk")
	ms[2].stop(syscall.SIGKILL)
	ms[2].do("rm -r data")
	ms[2:].serve(member)
	ms[2].await(readShop, "yes")
	ms.awaitVoters()

	t.Log("a replica")
	page := readPassage(t, secretPage, "Start members")
	machines{fourth}.serve(strings.Replace(member, page.code("--expect "), page.code("--replica"), 1))
	fourth.await(readShop, "yes")
	ms[0].await("coordd status"+withSecret+" || true", `m4 +replica`)
	fourth.stop(syscall.SIGTERM)
	fourth.do("rm -r data")
	ms[0].await("coordd member remove m4 --if-exists"+withSecret, "")

	t.Log("a fourth voter")
	machines{fourth}.serve(member)
	fourth.await(readShop, "yes")
	append(ms, fourth).awaitVoters()
}

// TestSecret follows docs/secret.md.
func TestSecret(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]func(*testing.T, machines){
		"credentials": giveCredentials, "change": changeSecret, "leak": replaceSecret, "restore": restoreWithSecret,
		"move plain": movePlain, "move certificates": moveCertificates,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if isolated(t) {
				f(t, newMachines(t))
			}
		})
	}
}

func giveCredentials(t *testing.T, ms machines) {
	m := ms[0]
	m.need("curl")
	ms.found("")
	// On a busy machine, the cluster may need attention.
	start := readPassage(t, secretPage, "Start members")
	m.await(start.code("export ")+"\n"+start.code("coordd status")+" || test $? = 2", "3 of 3 work")
	openConsole(m)
	scripts := readPassage(t, secretPage, "Give credentials to a program").scripts(1)
	if got := m.do(scripts[0]); !strings.HasSuffix(got, "OK\nyes") {
		t.Errorf("curl has not printed the value:\n%s", got)
	}
	m.do(readOld) // a renewal leaves old copies valid
	list := readPassage(t, secretPage, "Renew credentials").code("coordd credentials --list")
	m.await(list, `(?m)^shop .* valid$`)
	m.do(readPassage(t, secretPage, "Revoke leaked credentials").scripts(1)[0])
	m.await(readShop, "yes")
	m.awaitError(readOld, "revoked")
	m.await(list, `(?m)^shop .* refused: revoked$`)
}

// openConsole checks that the command of the page serves the console without TLS, at the address that it prints.
func openConsole(m *machine) {
	p := m.start("exec " + readPassage(m.t, secretPage, "Open the console").code("coordd console"))
	var url string
	cluster.Eventually(m.t, cluster.StartLimit, func() error {
		if url = regexp.MustCompile(`http://127\.0\.0\.1:\d+/\S*`).FindString(p.text("stdout")); url == "" {
			return fmt.Errorf("no address: %s", p)
		}
		return nil
	})
	m.await("curl --fail --location '"+url+"'", "<title>")
}

func changeSecret(t *testing.T, ms machines) {
	m, page := ms[0], readPassage(t, secretPage, "Rotate the secret")
	ms.found("")
	w, shop := &writer{t: t}, ms.connectShop()
	defer w.stop()
	w.start(shop)
	w.awaitWrite()

	ms.changeSecretFile(page.code("coordd secret add"))
	m.await("coordd doctor"+withSecret+" || true", `used\s+by\s+"shop"`)
	status := page.code("coordd secret status")
	m.await(status+" || true", `used\s+by\s+shop`)
	ms.issue("")
	m.do(readOld)
	w.awaitWrite()

	old := strings.Fields(m.do("coordd secret list cluster.secret"))[0]
	ms.changeSecretFile(strings.Replace(page.code("coordd secret remove"), "ID", old, 1))
	m.await(status+" || true", `(?s)(voter +\w{8}\n.*){3}`)
	ms.checkOldRefused()
	w.awaitWrite()

	ms.issue("")
	m.await("grep -c BEGIN shop/ca.pem", `^1\n`)
	w.awaitWrite()
	w.stop()
	w.check(shop)
	if w.unknown > 0 {
		t.Errorf("%d writes have failed with an unknown outcome", w.unknown)
	}
}

func replaceSecret(t *testing.T, ms machines) {
	m, page := ms[0], readPassage(t, secretPage, "A lost or leaked secret")
	member := ms.found("")
	ms.kill()
	m.do("rm cluster.secret")
	ms.changeSecretFile(page.code("coordd secret new"))
	ms.serve(member)
	ms.issue("")
	m.await(readShop, "yes")
	ms.checkOldRefused()
	m.await(page.code("coordd member list")+withSecret, `^(.*\n){3}$`)
	m.await(page.code("coordd user list")+withSecret, `^root\nshop\n$`)
}

func restoreWithSecret(t *testing.T, ms machines) {
	m := ms[0]
	member := ms.found("")
	revoke := readPassage(t, secretPage, "Revoke leaked credentials").scripts(1)[0]
	page := readPassage(t, restorePage, "Restore as with etcd")
	secure := strings.NewReplacer("http:", "https:").Replace
	m.do(readPassage(t, "docs/backup.md", "Save a snapshot now").code("coordd snapshot save") + withSecret)
	m.do(readPassage(t, restorePage, "Restore a cluster").code("coordd snapshot verify"))
	m.copyTo("backup.db", ms[1:]...)
	restore := secure(page.code("coordd snapshot restore backup.db --data-dir"))
	for range 2 {
		ms.kill()
		for _, each := range ms {
			each.do("rm -r data/member\n" + each.own(restore))
		}
		ms.serve(member)
		m.await(readOld, "yes") // the second restore undoes the revocation
		ms.checkSecure()
		m.do(revoke)
		m.awaitError(readOld, "revoked")
		// The backup does not know the new credentials.
		m.do("cp old/* shop/")
	}
}

// explicitMember returns the command of m1 with all its URLs. Later flags replace these.
func explicitMember(scheme string) string {
	return fmt.Sprintf("coordd --name m1 --data-dir data --listen-metrics-urls http://10.0.0.1:2381 "+
		"--listen-peer-urls %[1]s:2380 --initial-advertise-peer-urls %[1]s:2380 "+
		"--listen-client-urls %[1]s:2379 --advertise-client-urls %[1]s:2379 ", scheme+"://10.0.0.1")
}

// movePlain moves a cluster with --join and without authentication.
func movePlain(t *testing.T, ms machines) {
	const join = " --expect 3 --join 10.0.0.1:2380,10.0.0.2:2380,10.0.0.3:2380"
	m, page := ms[0], readPassage(t, secretPage, "Move a cluster to a secret")
	m.env = append(m.env, "COORDD_ENDPOINTS=10.0.0.1:2379")
	ms.serve(explicitMember("http") + join)
	w := &writer{t: t}
	defer w.stop()
	w.start(ms.connect())
	ms.changeSecretFile("coordd secret new cluster.secret")

	peers := page.code("--listen-peer-urls")
	clients := strings.NewReplacer("peer", "client", "2380", "2379").Replace(peers)
	ms.restart(w, explicitMember("http")+peers+" "+clients+withSecret+join)
	for _, each := range ms {
		m.do(each.own(page.code("coordd member update")))
	}
	ms.issue(page.code("--before-auth"))
	shop := ms.connectShop()
	w.start(shop)
	ms.restart(w, explicitMember("https")+withSecret+join)
	m.do(page.scripts(1)[0])

	ms.checkSecure()
	w.awaitWrite()
	w.stop()
	w.check(shop)
}

// moveCertificates moves the cluster of docs/tls.md, with --initial-cluster and authentication.
func moveCertificates(t *testing.T, ms machines) {
	const list = " --initial-cluster m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380"
	m, page := ms[0], readPassage(t, secretPage, "Move a cluster to a secret")
	m.need("openssl")
	m.env = append(m.env, "COORDD_ENDPOINTS=10.0.0.1:2379")
	m.do(readPassage(t, "docs/tls.md", "Make certificates").scripts(1)[0] + "\nclient root")
	m.copyTo("ca.pem m*.pem", ms[1:]...)
	command := readPassage(t, "docs/tls.md", "Start members").code("coordd --name")
	all := command[strings.Index(command, "--cert-file"):strings.Index(command, " --expect")]
	member := explicitMember("https")
	ms.serve(member + all + list)
	m.do("export COORDD_CACERT=ca.pem COORDD_CERT=root.pem COORDD_KEY=root-key.pem\n" +
		"coordd user add root --no-password\ncoordd auth enable")
	w := &writer{t: t}
	defer w.stop()
	w.start(ms.connect(client.WithTLSFiles(transport.TLSOptions{
		TrustedCAFile: filepath.Join(m.dir, "ca.pem"), CertFile: filepath.Join(m.dir, "root.pem"), KeyFile: filepath.Join(m.dir, "root-key.pem"),
	})))
	ms.changeSecretFile("coordd secret new cluster.secret")

	ms.restart(w, member+all+withSecret+list)
	forClients, _, _ := strings.Cut(all, "--peer")
	ms.restart(w, member+forClients+withSecret+list)
	ms.issue(page.code("--cacert"))
	shop := ms.connectShop()
	w.start(shop)
	ms.restart(w, member+withSecret+list)

	ms.checkSecure()
	w.awaitWrite()
	w.stop()
	w.check(shop)
}

// found starts the cluster of the page with more flags, and returns the command without them. The
// user shop writes a key. Copies of the secret and the credentials remain as old.secret and old/.
func (ms machines) found(flags string) (member string) {
	page := readPassage(ms[0].t, secretPage, "Start members")
	member = page.code("coordd --secret-file")
	ms.changeSecretFile(page.code("coordd secret new"))
	ms.serve(member + flags)
	ms.issue("")
	ms[0].do("coordd put /shop/open yes --credentials shop/; cp -r shop old; cp cluster.secret old.secret")
	return member
}

// changeSecretFile runs a command that writes the secret file, and copies that to all machines.
func (ms machines) changeSecretFile(command string) {
	ms[0].t.Helper()
	ms[0].do(command)
	ms[0].copyTo("cluster.secret", ms[1:]...)
}

// issue makes or renews the credentials of shop.
func (ms machines) issue(flags string) {
	ms[0].t.Helper()
	ms[0].do(readPassage(ms[0].t, secretPage, "Give credentials to a program").code("coordd credentials") + " " + flags)
}

// connect returns a client of all members.
func (ms machines) connect(options ...client.Option) *client.Client {
	var endpoints []string
	for _, m := range ms {
		endpoints = append(endpoints, m.ip+":2379")
	}
	c, err := client.New(endpoints, options...)
	if err != nil {
		ms[0].t.Fatal(err)
	}
	ms[0].t.Cleanup(func() { _ = c.Close() })
	return c
}

func (ms machines) connectShop() *client.Client {
	return ms.connect(client.WithCredentialsDir(filepath.Join(ms[0].dir, "shop")))
}

// awaitVoters waits until exactly these machines are voters, with their names and https addresses.
func (ms machines) awaitVoters() {
	ms[0].t.Helper()
	var want strings.Builder
	for _, m := range ms {
		fmt.Fprintf(&want, `\w+, started, %s, https://%s:2380, https://%[2]s:2379, false\n`, m.name, m.ip)
	}
	ms[0].await("coordd member list"+withSecret+" | sort -k3", "^"+want.String()+"$")
}

// checkSecure checks that the cluster requires TLS, and limits shop to its prefix.
func (ms machines) checkSecure() {
	ms[0].t.Helper()
	ms.awaitVoters()
	ms[0].awaitError("coordd get /shop/open", "requires TLS")
	ms[0].awaitError("coordd get /other --credentials shop/", "permission denied")
}

// checkOldRefused checks that each member refuses the old secret and its credentials.
func (ms machines) checkOldRefused() {
	ms[0].t.Helper()
	ms[0].do("cp shop/ca.pem old/") // or the client would refuse the member first
	for _, m := range ms {
		at := " --endpoints " + m.ip + ":2379"
		ms[0].awaitError(readOld+at, "remote error: tls|were issued with the secret")
		ms[0].awaitError("coordd get /shop/open --secret-file old.secret"+at, "the secrets differ")
		ms[0].await(readShop+at, "yes")
	}
}

package manual

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

// quickly lets members join one after another within a second.
const quickly = " --heartbeat-interval 40 --election-timeout 400"

const (
	restorePage = "docs/recovery.md"
	lowerLevel  = "Lower-level commands"
	// packageSettings are the flags by which the restore commands of that page find the settings of the member.
	packageSettings = "--env-file /etc/coordd/coordd.env --data-dir /var/lib/coordd"
)

// awaitLog waits until the member has logged a text.
func (m *machine) awaitLog(text string) {
	m.t.Helper()
	cluster.Eventually(m.t, cluster.StartLimit, func() error {
		if !strings.Contains(m.member.text("stderr"), text) {
			return fmt.Errorf("%s has not logged %q", m.name, text)
		}
		return nil
	})
}

// addReplica starts a replica on the fourth machine, and returns that machine and its command.
func (ms machines) addReplica(member string) (*machine, string) {
	r := newMachine(ms[0].t, 4)
	ms[0].copyTo("cluster.secret shop", r)
	command := strings.Replace(member, "--expect 3", "--replica", 1) + quickly
	machines{r}.serve(command)
	return r, command
}

// restoreToATime uses the lower-level commands of docs/recovery.md. One machine first restores another state.
func restoreToATime(t *testing.T, ms machines) {
	m, archive := ms[0], t.TempDir()
	member := ms.found(quickly + " --backup-upload-interval 50ms --backup-url " + archive)
	replica, replicaCommand := ms.addReplica(member)
	time.Sleep(2 * time.Second) // a state may lack the second before its time
	at := time.Now().Format(time.RFC3339Nano)
	m.do("coordd put /shop/open no --credentials shop/")
	m.await("coordd backup restore "+archive+" --rev 3 --to-snapshot archived.db", "") // the put is uploaded

	settings := "secret-file: cluster.secret\ndata-dir: data\nexpect: 3\njoin: 10.0.0.1:2380,10.0.0.2:2380,10.0.0.3:2380\nbackup-url: " + archive
	page := readPassage(t, restorePage, lowerLevel)
	newest := strings.Replace(page.code("coordd backup restore"), packageSettings, "--config-file coordd.yaml", 1)
	restore := newest + " --at " + at
	ms.kill()
	m.do("coordd backup verify --latest " + archive)
	for i, command := range []string{restore, restore, newest} {
		ms[i].do("echo '" + settings + "' >coordd.yaml\nmv data/member before\n" + command)
		ms[i].serve("coordd --config-file coordd.yaml")
	}
	m.awaitLog("but https://10.0.0.3:2380 has the restored state")
	ms[2].stop(syscall.SIGTERM)
	ms[2].do("mv data/member wrong\n" + restore)
	ms[2:].serve("coordd --config-file coordd.yaml")
	m.await(readShop, "yes")
	ms.awaitVoters()

	m.await("coordd status"+withSecret, `replica m4 at \S+ was left behind by a restore or recovery, and still`)
	replica.stop(syscall.SIGTERM)
	replica.do("mv data before")
	machines{replica}.serve(replicaCommand)
	replica.await(readShop, "yes")
	m.await("coordd doctor"+withSecret+" | grep -c left-behind || true", `^0\n`)
}

// loseAllVoters runs the command recover on a read replica. The voters wait meanwhile, and start again after it.
func loseAllVoters(t *testing.T, ms machines) {
	member := ms.found(quickly)
	replica, replicaCommand := ms.addReplica(member)
	replica.await(readShop, "yes")
	ms.kill()
	for _, m := range ms {
		m.do("rm -r data")
		m.serve(member) // it listens for the replica for five of its own heartbeats
	}
	ms[0].awaitLog("10.0.0.4:2380 has contacted this one")
	replica.stop(syscall.SIGTERM)
	page := readPassage(t, "docs/members.md", "A standby site")
	recovery := readPassage(t, restorePage, lowerLevel).code("coordd recover")
	replica.do(strings.Replace(recovery, "DIR", "data", 1) + withSecret)
	ms.kill()
	machines{replica}.serve(replicaCommand)
	ms.serve(member)
	ms[0].await(readShop, "yes")
	append(ms, replica).awaitVoters()

	ms[0].await(strings.Replace(page.code("coordd member remove"), "r1", "m4 --if-exists", 1)+withSecret, "")
	<-replica.member.done
	replica.do("mv data before")
	machines{replica}.serve(replicaCommand)
	ms[0].await("coordd status"+withSecret+" || true", `m4 +replica`)
}

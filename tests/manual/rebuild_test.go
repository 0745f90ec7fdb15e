package manual

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestRebuild follows the procedure of docs/recovery.md, with the commands that each page gives for its situation.
func TestRebuild(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]func(disaster){
		"lost quorum":   disaster.loseQuorum,
		"point in time": disaster.goBackAndUndo,
		"snapshot":      disaster.restoreSnapshot,
		"damage":        disaster.damageWALs,
		"standby site":  disaster.loseSite,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if isolated(t) {
				f(newDisaster(t))
			}
		})
	}
}

const closeShop = "coordd put /shop/open no --credentials shop/"

// disaster is a cluster with a secret and an archive.
type disaster struct {
	machines
	t       *testing.T
	archive string
	// member is the command that starts a member.
	member    string
	procedure passage
}

func newDisaster(t *testing.T) disaster {
	d := disaster{
		machines:  newMachines(t),
		t:         t,
		archive:   t.TempDir(),
		procedure: readPassage(t, "docs/recovery.md", "Rebuild the cluster"),
	}
	flags := quickly + " --backup-upload-interval 50ms --backup-url " + d.archive
	d.member = d.found(flags) + flags
	return d
}

// settings returns the end of a command that needs the settings of a member.
func (d disaster) settings(m *machine) string {
	return " --" + strings.TrimPrefix(m.own(d.member), "coordd")
}

// rebuild runs a form of the command rebuild, and starts the member.
func (d disaster) rebuild(m *machine, command string) {
	d.t.Helper()
	m.do(command + " --yes --on " + m.name + d.settings(m))
	machines{m}.serve(d.member)
}

// rejoin runs a form of the command rejoin on one machine after another, and starts each member.
func (d disaster) rejoin(command string, ms ...*machine) {
	d.t.Helper()
	for _, m := range ms {
		// On a busy machine, the cluster can be without a leader for a moment.
		m.await(command+" --yes"+d.settings(m), "is ready to join")
		machines{m}.serve(d.member)
	}
}

// follow rebuilds on the first machine, rejoins the others, and checks the value of the shop's key.
func (d disaster) follow(command, want string) {
	d.t.Helper()
	d.rebuild(d.machines[0], command)
	d.rejoin(d.procedure.code("coordd rejoin"), d.machines[1:]...)
	d.awaitVoters()
	d.machines[0].await(readShop, want)
}

// awaitUpload waits until the archive has the write of closeShop.
func (d disaster) awaitUpload() {
	d.t.Helper()
	d.machines[0].await("coordd backup restore "+d.archive+" --rev 3 --to-snapshot archived.db", "")
}

// loseQuorum leaves a member that lacks the last write, which the archive has.
func (d disaster) loseQuorum() {
	m, lost := d.machines[0], d.machines[1:]
	m.stop(syscall.SIGTERM)
	m.await(closeShop+" --endpoints 10.0.0.2:2379", "")
	d.awaitUpload()
	lost.kill()
	for _, each := range lost {
		each.do("rm -r data")
	}
	m.await(d.procedure.code("coordd rebuild --dry-run")+d.settings(m), "Take the archive")
	d.follow(d.procedure.code("coordd rebuild"), "no")
}

// goBackAndUndo restores the state before a write, and then returns to the state after it.
func (d disaster) goBackAndUndo() {
	m, page := d.machines[0], readPassage(d.t, restorePage, "Restore a cluster")
	// A state may lack the second before its time.
	time.Sleep(2 * time.Second)
	own := strings.NewReplacer(
		"2026-12-26T14:05:00Z", time.Now().Format(time.RFC3339Nano),
		"URL", d.archive,
		"--rev N", "--rev 3",
		"app/", "/shop/",
		"/var/lib/coordd", "data/member.before-*",
	).Replace
	m.do(closeShop)
	d.awaitUpload()
	m.do(own(page.code("coordd backup verify")))
	d.kill()
	search := readPassage(d.t, restorePage, "Undo a mistake")
	m.await(own(search.code("coordd backup open")), `revision 3 +updated +/shop/open`)
	d.follow(own(page.code("coordd rebuild --at")), "yes")
	kept := readPassage(d.t, restorePage, "Split brain")
	m.await(own(kept.code("coordd backup open")), "/shop/open\nno")

	d.kill()
	d.follow(readPassage(d.t, restorePage, "Undo a restore").code("coordd rebuild --undo"), "no")
}

func (d disaster) restoreSnapshot() {
	d.machines[0].do("coordd snapshot save backup.db" + withSecret + "\n" + closeShop)
	d.kill()
	d.follow(readPassage(d.t, restorePage, "Restore a cluster").code("coordd rebuild --use"), "yes")
}

// damageWALs damages the WAL of each member. The first one stops last, so that it has all writes.
func (d disaster) damageWALs() {
	d.machines[1:].kill()
	d.machines[0].stop(syscall.SIGTERM)
	for _, m := range d.machines {
		m.do(`for f in data/member/wal/*.wal; do echo damage | dd of=$f bs=1 seek=100 conv=notrunc; done`)
	}
	d.follow(readPassage(d.t, "docs/integrity.md", "Restore a data file").code("coordd rebuild"), "yes")
}

// loseSite rebuilds on a read replica, and returns to the old roles.
func (d disaster) loseSite() {
	m, page := d.machines[0], readPassage(d.t, "docs/members.md", "A standby site")
	replica, command := d.addReplica(d.member)
	standby := d
	standby.member = command
	replica.await(readShop, "yes")
	d.kill()
	for _, each := range d.machines {
		each.do("rm -r data")
	}
	replica.stop(syscall.SIGTERM)
	standby.rebuild(replica, d.procedure.code("coordd rebuild"))
	d.rejoin(strings.Replace(page.code("coordd rejoin --endpoints"), "10.1.0.1", replica.ip, 1), d.machines...)
	m.await(readShop, "yes")
	append(d.machines, replica).awaitVoters()

	m.await(strings.Replace(page.code("coordd member remove"), "r1", "m4 --if-exists", 1)+withSecret, "")
	<-replica.member.done
	standby.rejoin(d.procedure.code("coordd rejoin"), replica)
	m.await("coordd status"+withSecret+" || true", `m4 +replica`)
}

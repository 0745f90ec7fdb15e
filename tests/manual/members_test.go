package manual

import (
	"strings"
	"syscall"
	"testing"
)

// TestGrow follows docs/members.md from a single member to three, which then survive the loss of the first.
func TestGrow(t *testing.T) {
	t.Parallel()
	if !isolated(t) {
		return
	}
	const page = "docs/members.md"
	const status = "coordd status || test $? = 2" // a busy machine may need attention
	ms := newMachines(t)
	first := ms[0]
	first.serve(readPassage(t, page, "A single member").code("coordd --name"))
	first.await("coordd put greeting hello", "OK")

	member := readPassage(t, page, "Start a cluster").code("coordd --name")
	first.stop(syscall.SIGTERM)
	first.serve(member)
	first.await(status, "1 of 1 work")
	for _, m := range ms[1:] {
		m.serve(member)
	}
	first.await(status, "3 of 3 work")
	first.await("coordd member list", `^(\w+, started, m\d, (http://10\.0\.0\.\d:\d+, ){2}false\n){3}$`)

	first.stop(syscall.SIGKILL)
	ms[1].await("coordd get greeting", "hello")
}

// TestReplaceDeadMember follows docs/members.md to a member at a new address, which the quorum then depends on.
func TestReplaceDeadMember(t *testing.T) {
	t.Parallel()
	if !isolated(t) {
		return
	}
	const page = "docs/members.md"
	const status = "coordd status || test $? = 2" // a busy machine may need attention
	ms := newMachines(t)
	dead, survivors, replacement := ms[0], ms[1:], newMachine(t, 4)
	member := readPassage(t, page, "Start a cluster").code("coordd --name")
	for _, m := range ms {
		m.serve(member)
	}
	dead.await(status, "3 of 3 work")
	dead.await("coordd put greeting hello", "OK")
	dead.stop(syscall.SIGKILL)

	survivors[0].await(readPassage(t, page, "Replace a member").code("coordd member remove"), "removed")
	member = strings.Replace(member, dead.ip, replacement.ip, 1)
	replacement.serve(member)
	replacement.await(status, "3 of 3 work")
	for _, m := range survivors {
		m.stop(syscall.SIGTERM)
		replacement.await("coordd get greeting", "hello")
		m.serve(member)
		m.await(status, "3 of 3 work")
	}
}

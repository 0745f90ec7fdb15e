package manual

import (
	"strings"
)

// quickly lets members join one after another within a second.
const quickly = " --heartbeat-interval 40 --election-timeout 400"

const restorePage = "docs/recovery.md"

// addReplica starts a replica on the fourth machine, and returns that machine and its command.
func (ms machines) addReplica(member string) (*machine, string) {
	r := newMachine(ms[0].t, 4)
	ms[0].copyTo("cluster.secret shop", r)
	command := strings.Replace(member, "--expect 3", "--replica", 1) + quickly
	machines{r}.serve(command)
	return r, command
}

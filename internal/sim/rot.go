package sim

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/server"
)

// namedDiverged is in the message with which a leader names a member whose data differ, and in that of a member
// whose data file has changed.
const namedDiverged = "raising the alarm CORRUPT for it"

// checkAgreement records a violation if a member was accused of different data, although nothing has
// changed them. Every run compares the changes of the members, so it finds requests whose effect is not the
// same on all members.
func (c *cluster) checkAgreement() {
	if n := c.timeline.count(namedDiverged); n > 0 && c.stats.Rotten == 0 {
		c.violate("members were accused of different data %d times", n)
	}
}

// refusesAllWrites reports whether n has the alarm CORRUPT, after so many disks have rotted that no majority agreed.
func (c *cluster) refusesAllWrites(n *server.Node) bool {
	return n.Alarmed(rpcpb.AlarmType_CORRUPT) && c.timeline.count("no majority agrees") > 0
}

// count returns the number of events that contain a text.
func (t *timeline) count(what string) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range t.events {
		if strings.Contains(m.what, what) {
			n++
		}
	}
	return n
}

// rot inverts one bit of a value in the data file of the member, like a bad disk. It changes all copies of the
// value, because the file may also have old ones. The member may run meanwhile, and then reads the changed
// value. rot reports false if the file does not contain the value yet.
func (m *member) rot(rng *rand.Rand, value string) (changed bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	path := filepath.Join(m.dataDir(m.lives), "member", "snap", "db")
	data, err := os.ReadFile(path)
	if err != nil {
		return false, err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return false, err
	}
	offset, bit := rng.IntN(len(value)), rng.IntN(8)
	for at := 0; err == nil; at++ {
		i := bytes.Index(data[at:], []byte(value))
		if i < 0 {
			break
		}
		at += i
		_, err = f.WriteAt([]byte{value[offset] ^ 1<<bit}, int64(at+offset))
		m.c.timeline.add(m.name, "a bit of the data file is inverted at offset %d", at+offset)
		changed = true
	}
	return changed, errors.Join(err, f.Close())
}

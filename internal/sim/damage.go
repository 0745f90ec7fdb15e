package sim

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/server"
)

// damage changes the data file of a member that is down, like a bad disk: a bit of a row is inverted, or
// a write that was acknowledged is missing or has gone to another place. The pages of the file have no
// checksums. So the member may start and give wrong answers, until the others notice and it gets the
// data of the leader. No client uses it meanwhile. It may also refuse the file, see discard.
func (m *member) damage() {
	if m.stands() != belongs || !m.become(damaged) {
		return
	}
	m.stop()
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	m.mu.Lock()
	defer m.mu.Unlock()
	var what string
	old := m.dataFile(m.rng.IntN(m.lives + 1))
	_, err := os.Stat(old) // a member that was killed while it started has no file of that life
	if m.rng.IntN(4) == 0 && old != m.dataFile(m.lives) && err == nil {
		what, err = "the data file is an old one", copyFile(old, m.dataFile(m.lives))
	} else {
		what, err = damageRow(m.dataFile(m.lives), m.rng)
	}
	if err != nil {
		m.c.violate("sim: cannot damage the data file of %s: %v", m.name, err)
	}
	m.c.timeline.add(m.name, "%s", what)
	m.c.count(func(s *Stats) { s.Rotten++ })
	m.c.wg.Go(m.distrust)
}

func (m *member) dataFile(life int) string {
	return filepath.Join(m.dataDir(life), "member", "snap", "db")
}

// damageRow damages a row of a data file, and returns a description.
func damageRow(file string, r *rand.Rand) (what string, err error) {
	db, err := bbolt.Open(file, 0o600, &bbolt.Options{NoFreelistSync: true, NoSync: true})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return what, db.Update(func(tx *bbolt.Tx) error {
		rows := tx.Bucket([]byte("key"))
		var keys, values [][]byte
		err := rows.ForEach(func(k, v []byte) error {
			keys, values = append(keys, bytes.Clone(k)), append(values, bytes.Clone(v))
			return nil
		})
		if err != nil {
			return err
		}
		if len(keys) == 0 {
			what = "the data file has no rows to damage"
			return nil
		}
		i := r.IntN(len(keys))
		switch r.IntN(3) {
		case 0:
			what = "a row of the data file is missing"
			return rows.Delete(keys[i])
		case 1:
			what = "a row of the data file has the contents of another one"
			return rows.Put(keys[i], values[r.IntN(len(keys))])
		}
		what = "a bit of a row in the data file is inverted"
		if len(values[i]) > 0 {
			values[i][r.IntN(len(values[i]))] ^= 1 << r.IntN(8)
		}
		return rows.Put(keys[i], values[i])
	})
}

// isDamageError reports whether err is the error of a member that refuses its data file.
func isDamageError(err error) bool { return strings.Contains(err.Error(), "data file ") }

// discard deletes the files of a member that has refused its data file, as the error advises.
func (m *member) discard() {
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.up || !m.refuses {
		return
	}
	m.is(lost)
	m.deleteFiles()
}

// repaired reports whether a member whose data file was damaged has the data of the others again, or
// has refused the file.
func (m *member) repaired() bool {
	m.discard()
	if n := m.running(); n != nil && m.c.sound(n) {
		m.is(belongs)
		m.c.count(func(s *Stats) { s.Repaired++ })
	}
	return m.stands() != damaged
}

// waitRepaired waits until repaired returns true. It records a violation and returns false if that
// takes too long.
func (m *member) waitRepaired() bool {
	for deadline := m.c.now() + recovery; !m.repaired(); time.Sleep(100 * time.Millisecond) {
		if m.c.now() > deadline {
			m.c.violate("%s still has wrong data %v after all faults ended", m.name, recovery)
			return false
		}
	}
	return true
}

// sound reports whether clients may use a member whose data file was damaged. It must have applied what the cluster
// has committed. Otherwise it does not know of an alarm that it has caused before a restart, and may lack rows. Then
// there must be no alarm, the file must be as it was written, and all rows must be those of a member that was not
// damaged. The damage may be in a row that is no longer needed. So the rows alone prove nothing.
func (c *cluster) sound(n *server.Node) bool {
	for _, o := range c.all() {
		other, life := o.live()
		if other == nil || other == n {
			continue
		}
		ctx, cancel := within(c.stop, life, time.Second)
		defer cancel()
		if other.LinearizableWait(ctx) != nil {
			return false
		}
		rev := other.Revision()
		if n.LinearizableWait(ctx) != nil || slices.ContainsFunc(n.Status().Errors, func(s string) bool { return strings.Contains(s, "alarm") }) {
			return false
		}
		mine, err := n.HashKV(ctx, rev)
		if err != nil {
			return false
		}
		theirs, err := other.HashKV(ctx, rev)
		return err == nil && mine.Hash == theirs.Hash && mine.CompactRevision == theirs.CompactRevision && intact(ctx, n)
	}
	return false
}

// intact reports whether the data file of a member is as it was written.
func intact(ctx context.Context, n *server.Node) bool {
	file, err := n.Snapshot(ctx)
	if err != nil {
		return false
	}
	err = file.VerifyWith(ctx, backend.Sweep{})
	return errors.Join(err, file.Close()) == nil
}

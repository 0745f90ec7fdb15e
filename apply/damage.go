package apply

import (
	"errors"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

func isDamage(err error) bool { return errors.As(err, new(*backend.DamagedError)) }

// panicDamaged panics with [mvcc.Damage], which stops the machine. err is the read error.
func panicDamaged(err error) {
	panic(mvcc.Damage{Err: err})
}

// recoverDamage is deferred while an entry is applied. It recovers the panic of a damaged file, so
// that the process goes on. After that the machine commits nothing, and [Machine.Err] returns the
// reason. res is the result of the entry.
func (m *Machine) recoverDamage(res *Result) {
	switch p := recover().(type) {
	case nil:
	case mvcc.Damage:
		m.damage = mvcc.Damage{Err: m.Backend.Halt(p.Err)}
		m.broken = m.damage
		m.KV.Abandon()
		*res = failed(errs.ErrDiverged)
	default:
		panic(p)
	}
}

// Damage returns the reason why the machine has stopped if its data file is damaged, or nil: a write needed a row that
// is not what was written, or the file cannot take commits. The apply loop may continue with such a machine until
// another member has sent its data: the machine still moves its position, and applies changes of members, users and
// alarms. All other entries have no effect, and nothing is published.
func (m *Machine) Damage() error {
	if err := m.Backend.Err(); err != nil && m.broken == nil && isDamage(err) {
		m.damage = err
		m.broken = err
	}
	return m.damage
}

// Alone reports whether the cluster has no other member, which could replace damaged data. Any goroutine may call it.
func (m *Machine) Alone() bool { return len(m.Members.Members()) <= 1 }

// Err returns the error that stopped the machine, or nil: the data file is damaged, or cannot be
// written, or an entry is unknown ([ErrUnknownRequest]).
//
// The apply loop must call it after each entry, before it publishes anything. The failed
// entry may be half applied in memory. None of its changes reach the file, and the entry is still
// in the WAL.
func (m *Machine) Err() error {
	if m.broken != nil {
		return m.broken
	}
	return m.Backend.Err()
}

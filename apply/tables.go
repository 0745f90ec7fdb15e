package apply

import (
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply/outcome"
	"github.com/coordd/coordd/apply/quota"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/timeline"
)

// listTables returns the replicated tables of m. Add a new one at the end: a table may use those before it, and the
// checksum of a window depends on the order of their writes.
func (m *Machine) listTables() tableList {
	return tableList{
		m.memberTable(),
		m.alarmTable(),
		m.authTable(),
		m.leaseTable(),
		m.keyTable(),
		m.outcomeTable(),
		m.timeTable(),
		m.quotaTable(),
	}
}

// memberTable comes first, because it has the format level. If that is too new, the other tables must not be read.
func (m *Machine) memberTable() table {
	return table{
		open: func(Options) (err error) {
			m.Members, err = member.Open(m.Backend)
			return err
		},
		reportsDamage: true,
	}
}

func (m *Machine) alarmTable() table {
	return table{
		open: func(Options) (err error) {
			m.Alarms, err = openAlarms(m.Backend)
			return err
		},
		restore: func() {
			for _, a := range m.Alarms.List() {
				if a.Type == rpcpb.AlarmType_NOSPACE || a.Until != 0 {
					m.Alarms.clear(a)
				}
			}
		},
	}
}

func (m *Machine) authTable() table {
	dropExtensions := func() {
		m.Auth.ShareAllLeases()
		m.Auth.DropGenerations()
	}
	return table{
		open: func(Options) (err error) {
			m.Auth, err = auth.Open(m.Backend)
			return err
		},
		restore:   func() { m.Auth.MergePermissions() },
		downgrade: dropExtensions,
		fromEtcd:  dropExtensions,
	}
}

func (m *Machine) leaseTable() table {
	return table{
		open: func(Options) (err error) {
			m.Leases, err = lease.Open(m.Backend)
			return err
		},
		downgrade: func() { m.Leases.DropDetails() },
		fromEtcd:  func() { m.Leases.DropOwners() },
	}
}

// keyTable follows the leases, because it attaches the keys to them while it opens.
func (m *Machine) keyTable() table {
	return table{
		open: func(o Options) (err error) {
			if m.Leases != nil {
				o.Store.OnLive = func(key []byte, id int64) {
					m.Leases.Attach(lease.ID(id), key)
					if o.Backend.ReadOnly && m.orphan == nil {
						m.orphan = m.checkAttached(key, id)
					}
				}
			}
			m.KV, err = mvcc.Open(m.Backend, o.Store)
			return err
		},
		// A read that has failed only once is no damage.
		reportsDamage: true,
		verify:        m.checkKeysAndLeases,
	}
}

func (m *Machine) outcomeTable() table {
	return table{
		open: func(Options) (err error) {
			m.Outcomes, err = outcome.Open(m.Backend)
			return err
		},
		flush:   func() { m.Outcomes.Flush() },
		sum:     func() uint32 { return m.Outcomes.Sum() },
		restore: func() { m.Outcomes.Restart(m.Members.Level() >= member.WriteOutcomesLevel) },
	}
}

func (m *Machine) timeTable() table {
	return table{
		open: func(Options) (err error) {
			m.Times, err = timeline.Open(m.Backend)
			return err
		},
		compacted: func(rev int64) { m.Times.Compact(rev) },
		downgrade: func() { m.Times.DropAll() },
		// The last mark would date all writes of etcd.
		fromEtcd: func() { m.Times.DropAll() },
	}
}

func (m *Machine) quotaTable() table {
	return table{
		open: func(Options) (err error) {
			if m.KV != nil {
				m.Quotas, err = quota.Open(m.Backend, m.KV)
			}
			return err
		},
		flush:     func() { m.Quotas.Flush() },
		sum:       func() uint32 { return m.Quotas.Sum() },
		verify:    func() error { return m.Quotas.Verify() },
		compacted: func(rev int64) { m.Quotas.Compacted(rev) },
		raised:    func(rev int64) { m.Quotas.Compacted(rev) },
		restore: func() {
			m.Quotas.Distrust()
			if m.Members.Level() < member.QuotasLevel {
				m.Quotas.DropAll()
			}
		},
		downgrade: func() { m.Quotas.DropAll() },
		// The quotas would refuse writes that etcd has accepted.
		fromEtcd: func() { m.Quotas.DropAll() },
	}
}

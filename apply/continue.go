package apply

import "github.com/coordd/coordd/member"

// Continue is like [Machine.Found] for a cluster that keeps its ids and revisions, and only begins a new log.
// Removed members stay removed. The cluster has its origin and version from the start.
func (m *Machine) Continue(index, term uint64, members []member.Member, origin uint64, version string) error {
	removed := m.Members.RemovedIDs()
	if err := m.Found(index, term, members, false); err != nil {
		return err
	}
	m.Members.KeepRemoved(removed)
	m.Members.SetOrigin(origin)
	m.Members.SetVersion(version)
	m.Backend.EndWindow(index)
	return m.Commit(true)
}

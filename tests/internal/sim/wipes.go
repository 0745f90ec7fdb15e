package sim

import (
	"os"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/test/simfs"
)

// wipe kills a member and deletes all its files, if the cluster can do without it. The member has
// lost its votes and the entries that it has acknowledged, so it must not take part again with the
// same id. From now on each of its lives must end by itself with an error that explains this. The
// other members must serve without it.
func (m *member) wipe() {
	if n := m.running(); m.joins && (n == nil || !isClosed(n.Ready())) {
		return // it may start again with the same id, as it has not taken part yet
	}
	if !m.become(lost) {
		m.c.timeline.add(m.name, "keeps its files, because the cluster needs it")
		return
	}
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	m.cut(true)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.deleteFiles()
	m.c.count(func(s *Stats) { s.Wipes++ })
}

// deleteFiles deletes all files of a member that is down. The caller holds mu.
func (m *member) deleteFiles() {
	m.mem, m.refused, m.refuses = simfs.NewMem(), nil, false
	if err := os.RemoveAll(m.dataDir(m.lives)); err != nil {
		m.c.violate("sim: %v", err)
	}
	m.c.timeline.add(m.name, "lost all files")
}

// isRejoinError reports whether err is the error of a member that has lost its files and tries to
// take part again.
func isRejoinError(err error) bool {
	if err == nil {
		return false
	}
	s := err.Error()
	return strings.Contains(s, "has taken part in this cluster before") && strings.Contains(s, "add it again") ||
		strings.Contains(s, "was removed from this cluster") && strings.Contains(s, "add it again")
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// waitEnded waits until a member that has lost its files ends by itself. It records a violation and
// returns false if the member still runs after the time recovery. All other members must be
// serving.
func (m *member) waitEnded() bool {
	for deadline := m.c.now() + recovery; ; time.Sleep(10 * time.Millisecond) {
		m.mu.Lock()
		up := m.up
		m.mu.Unlock()
		if !up {
			return true
		}
		if m.c.now() > deadline {
			m.c.violate("%s has lost its files but keeps running", m.name)
			return false
		}
	}
}

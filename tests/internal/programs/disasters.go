package programs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// Disaster is a way to destroy and restore a cluster.
type Disaster struct {
	archived bool
	flags    []string // of the members
	// strike fixes a state that includes a revision, calls handOverAndKill, and restores that state.
	strike func(s *Scenario, t *testing.T, revision int64)
}

var (
	// LostQuorum loses two members, and rebuilds the cluster from the third, which was down during the hand-overs.
	LostQuorum = Disaster{strike: (*Scenario).loseQuorum}
	// PointInTime rebuilds the cluster from its archive, at a time before the hand-overs.
	PointInTime = Disaster{archived: true, strike: (*Scenario).returnToTime}
	// AutomaticRestore loses all disks. The members restore an archive that the hand-overs have not reached.
	AutomaticRestore = Disaster{archived: true, flags: []string{"--backup-restore"}, strike: (*Scenario).loseAllDisks}
)

func (s *Scenario) startCluster(t *testing.T) {
	s.Cluster = new(cluster.Cluster)
	var peers []string
	for i := range 3 {
		m := cluster.NewMember(t, fmt.Sprint("m", i+1))
		s.Cluster.Members = append(s.Cluster.Members, m)
		peers = append(peers, m.PeerURL)
	}
	flags := append([]string{"--join", strings.Join(peers, ","), "--expect", "3"}, s.Disaster.flags...)
	if s.Disaster.archived {
		s.archive = t.TempDir()
		flags = append(flags, "--backup-url", s.archive)
	}
	for _, m := range s.Cluster.Members {
		m.Use(s.programOf(m), flags...)
	}
	s.Cluster.Start(t)
	s.Cluster.AwaitLevel(t) // the level does not rise while a member is down
}

func (s *Scenario) programOf(m *cluster.Member) string {
	if m == s.Cluster.Members[2] {
		return cmp.Or(s.LastMember, s.program)
	}
	return s.program
}

func (s *Scenario) loseQuorum(t *testing.T, revision int64) {
	survivor := s.Cluster.Native(t, 0)
	s.await(t, func() error {
		r, err := survivor.Get(s.ctx, "any", client.WithSerializable())
		return cmp.Or(err, unless(r.GetHeader().GetRevision() >= revision, "the first member is behind"))
	})
	s.Cluster.Members[0].Stop()
	s.handOverAndKill(t)
	wipe(t, s.Cluster.Members[1:])
	s.rebuild(t)
}

func (s *Scenario) returnToTime(t *testing.T, revision int64) {
	var at string
	s.await(t, func() error {
		at = time.Now().Add(-2 * time.Second).Format(time.RFC3339) // the archive must reach beyond that time
		return s.archived(t, revision, "--at", at)
	})
	s.handOverAndKill(t)
	s.rebuild(t, "--at", at)
}

func (s *Scenario) loseAllDisks(t *testing.T, revision int64) {
	s.await(t, func() error { return s.archived(t, revision) })
	earlier := filepath.Join(t.TempDir(), "archive")
	for _, m := range s.Cluster.Members {
		m.Pause()
	}
	must.OK(t, os.CopyFS(earlier, os.DirFS(s.archive)))
	for _, m := range s.Cluster.Members {
		m.Resume()
	}
	s.handOverAndKill(t)
	wipe(t, s.Cluster.Members)
	must.OK(t, os.RemoveAll(s.archive), os.Rename(earlier, s.archive))
	s.Cluster.Start(t)
	s.served(t)
}

// archived returns an error unless the state of the archive that the flags select includes a revision.
func (s *Scenario) archived(t *testing.T, revision int64, flags ...string) error {
	r := cluster.Run(t, limit, append([]string{"backup", "verify", s.archive, "-w", "json"}, flags...)...)
	type state struct{ Revision int64 }
	var out struct{ Verified []state }
	err := json.Unmarshal([]byte(r.Stdout), &out)
	included := err == nil && slices.ContainsFunc(out.Verified, func(v state) bool { return v.Revision >= revision })
	return unless(included, fmt.Sprintf("the archive lacks revision %d:\n%s%s", revision, r.Stdout, r.Stderr))
}

// rebuild follows the procedure of docs/recovery.md, on the first member.
func (s *Scenario) rebuild(t *testing.T, flags ...string) {
	first := s.Cluster.Members[0]
	s.runOn(t, first, slices.Concat([]string{"rebuild", "--yes", "--on", first.Name}, flags, s.RebuildFlags)...)
	first.Restart(t)
	s.served(t)
	for _, m := range s.Cluster.Members[1:] {
		s.runOn(t, m, "rejoin", "--yes")
		m.Restart(t)
	}
}

// runOn runs a command with the program and the settings of a member.
func (s *Scenario) runOn(t *testing.T, m *cluster.Member, args ...string) {
	t.Helper()
	if r := cluster.RunCommand(t, limit, s.programOf(m), slices.Concat(args, []string{"--"}, m.Args())...); r.Code != 0 {
		t.Fatalf("coordd %q on %s: exit code %d\n%s%s", args, m.Name, r.Code, r.Stdout, r.Stderr)
	}
}

func wipe(t *testing.T, members []*cluster.Member) {
	for _, m := range members {
		must.OK(t, os.RemoveAll(m.Dir))
	}
}

package layout_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/probecases"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testlayout"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/recovery/rebuild"
	"github.com/coordd/coordd/secret"
	"github.com/coordd/coordd/snapshot"
)

// member is a cluster of one, with the features that keep files in the data directory.
type member struct {
	dir datadir.Dir
	cfg *embed.Config
}

func newMember(t *testing.T, walDir string) member {
	cfg := embed.NewConfig()
	cfg.Dir = t.TempDir()
	cfg.WALDir = walDir
	cfg.Logger = zap.NewNop()
	cfg.Join = []string{testport.Address(t)}
	cfg.Expect = 1
	cfg.ListenPeerURLs = []string{"https://" + cfg.Join[0]}
	cfg.ListenClientURLs = []string{"https://" + testport.Address(t)}
	cfg.SecretFile = filepath.Join(t.TempDir(), "secret")
	cfg.Backup.Dir = t.TempDir()
	cfg.Archive.URL = t.TempDir()
	must.OK(t, os.WriteFile(cfg.SecretFile, secret.New(), 0o600))
	return member{datadir.Dir{Root: cfg.Dir, WAL: walDir}, cfg}
}

// run starts the member, writes a key, and stops it. It checks the files while the member runs, and afterwards.
func (m member) run(t *testing.T) {
	t.Helper()
	node := must.Get(embed.Start(t.Context(), m.cfg))(t)
	defer node.Close()
	must.Get(node.Client().Put(t.Context(), "k", "v"))(t)
	for _, name := range []string{layout.NeedsSecret, layout.Backups} {
		testbed.Eventually(t, "the member writes "+name, func() error {
			_, err := os.Stat(filepath.Join(m.dir.Member(), name))
			return err
		})
	}
	testlayout.Check(t, m.dir)
	must.OK(t, node.Close())
	testlayout.Check(t, m.dir)
}

// machine returns a machine whose only neighbour answers with a peer info, unless that is nil.
func (m member) machine(peerInfo *peerpb.InfoResponse) rebuild.Machine {
	const neighbour = "http://neighbour:1"
	return rebuild.Machine{
		Dir:       m.dir,
		Joins:     true,
		Addresses: []ask.Address{{URL: neighbour}},
		Network: probecases.Running(func(_ context.Context, url string) (*peerpb.InfoResponse, error) {
			if peerInfo == nil || url != neighbour {
				return nil, errors.New("down")
			}
			return peerInfo, nil
		}),
	}
}

func (m member) rebuild(t *testing.T) {
	must.Get(rebuild.Rebuild(t.Context(), m.machine(nil), rebuild.Options{Force: true}))(t)
}

func (m member) rejoin(t *testing.T) {
	cluster := &peerpb.InfoResponse{ClusterId: 1, Origin: 1, Leader: 1}
	must.Get(rebuild.Rejoin(t.Context(), m.machine(cluster), rebuild.RejoinOptions{Force: true}))(t)
}

// Package boot has this test for the automatic rejoin.
func TestEachFileMeetsItsFate(t *testing.T) {
	testenv.SkipLong(t)
	for name, run := range map[string]func(member, *testing.T){"rebuild": member.rebuild, "rejoin": member.rejoin} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMember(t, "")
			m.run(t)
			testlayout.CheckSwap(t, m.dir, layout.Rebuild, func() { run(m, t) })
		})
	}
}

func TestRebuiltMemberLeavesOnlyListedFiles(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	m := newMember(t, t.TempDir())
	m.run(t)
	m.rebuild(t)
	testlayout.Check(t, m.dir)
	m.run(t)
}

func TestRestoredMemberLeavesOnlyListedFiles(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	old := newMember(t, "")
	old.run(t)
	path := filepath.Join(t.TempDir(), "snapshot")
	must.OK(t, snapshot.Write(path, func(w io.Writer) error {
		data := must.Get(os.Open(old.dir.Data()))(t)
		defer data.Close()
		return snapshot.WriteSum(w, data)
	}))
	m := newMember(t, t.TempDir())
	must.Get(snapshot.Restore(t.Context(), snapshot.Restoring{
		Path:     path,
		Dir:      m.dir,
		Name:     m.cfg.Name,
		PeerURLs: m.cfg.ListenPeerURLs,
		Cluster:  m.cfg.Name + "=" + m.cfg.ListenPeerURLs[0],
	}))(t)
	testlayout.Check(t, m.dir)
	m.run(t)
}

// counter counts the errors of a test in place of failing it.
type counter struct {
	testing.TB
	errors int
}

func (c *counter) Errorf(string, ...any) { c.errors++ }

func TestUnlistedFileFails(t *testing.T) {
	for _, name := range []string{
		"unknown",
		"member/unknown",
		"member/db",
		"member/runs.damaged",
		"member/snap/unknown.tmp",
		"member/wal/1.wal",
		"member.new/member/unknown",
		"member.before-rebuild/wal/unknown",
	} {
		d := datadir.Dir{Root: t.TempDir()}
		path := filepath.Join(d.Root, name)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600))
		c := &counter{TB: t}
		if testlayout.Check(c, d); c.errors != 1 {
			t.Errorf("%s causes %d errors", name, c.errors)
		}
	}
}

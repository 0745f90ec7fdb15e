package boot

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
)

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

// admitted returns a stopped member, and its automatic rejoin after the cluster has admitted the id 7.
func admitted(t *testing.T) (Config, autoRejoin) {
	cfg := founder(t)
	old := startOnce(t, cfg).Meta
	return cfg, autoRejoin{
		Old:     member.ID(old.MemberID),
		New:     7,
		Cluster: member.ID(old.ClusterID),
		Members: []member.Member{{ID: 7, PeerURLs: cfg.PeerURLs}},
	}
}

func TestAutoRejoinNeedsItsIDs(t *testing.T) {
	t.Parallel()
	for _, c := range []autoRejoin{{New: 2, Cluster: 3}, {Old: 1, Cluster: 3}, {Old: 1, New: 2}} {
		wantRefusal(t, c.Check(), "lacks an id")
	}
	err := mayAutoRejoin(founder(t), Plan{}, splitbrain.Former{}, errors.New("damage"))
	wantRefusal(t, err, "do not show its id")
}

// The old files may be the last copy until the member has caught up, so the advice must not be to remove them.
func TestNoSecondAutoRejoinBeforeCatchingUp(t *testing.T) {
	t.Parallel()
	cfg, c := admitted(t)
	must.OK(t, cfg.Dir.OldFiles().WAL.Keep())
	former := splitbrain.Former{Identity: splitbrain.Identity{Member: uint64(c.New)}}
	err := mayAutoRejoin(cfg, Plan{}, former, errors.New("damage"))
	if !errors.Is(err, errDamagedBefore) || !strings.Contains(err.Error(), "or move ") {
		t.Errorf("got %v", err)
	}
}

// The volume of the WAL has changed while an automatic rejoin was interrupted.
func TestAutoRejoinRefusesAnotherWAL(t *testing.T) {
	t.Parallel()
	segments := func(d datadir.Dir) []string { return must.Get(filepath.Glob(filepath.Join(d.WALDir(), "*.*")))(t) }
	for want, change := range map[string]func(d datadir.Dir, c *autoRejoin){
		"lacks its old WAL": func(d datadir.Dir, _ *autoRejoin) {
			must.OK(t, os.RemoveAll(d.WALDir()), os.Mkdir(d.WALDir(), 0o700))
		},
		"has the WAL of member": func(_ datadir.Dir, c *autoRejoin) {
			c.Renamed = true
			c.Old++
		},
		"cannot read the WAL": func(d datadir.Dir, c *autoRejoin) {
			c.Renamed = true
			for _, path := range segments(d) {
				must.OK(t, os.WriteFile(path, []byte(strings.Repeat("no WAL", 1000)), 0o600))
			}
		},
	} {
		cfg, c := admitted(t)
		change(cfg.Dir, &c)
		wantRefusal(t, replaceFiles(cfg, c), want)
		if _, err := os.Stat(cfg.Dir.Data()); err != nil {
			t.Errorf("%s: the refusal has moved the data file: %v", want, err)
		}
	}
}

// Found implements ask.Network.
func (n admitting) Found(context.Context, ask.Address, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	return &peerpb.FoundResponse{ClusterId: n.cluster}, nil
}

func TestRejoinFindsOnlyTheRecordedCluster(t *testing.T) {
	// A member without data answers with the cluster 0.
	for cluster, want := range map[uint64]bool{0: true, 1: true, 3: false} {
		cfg := rejoining(Config{Network: admitting{cluster: cluster}}, form, &restored.Rejoin{Cluster: 1})
		if _, err := cfg.Network.Found(t.Context(), ask.Address{}, nil); (err == nil) != want {
			t.Errorf("cluster %d: got %v", cluster, err)
		}
	}
}

// The member was restarted without --backup-restore after the initial members had agreed on a restore point.
func TestAgreedRestoreNeedsTheArchive(t *testing.T) {
	err := new(seeder).restore(t.Context(), new(datadir.New), restored.Agreement{Position: "any"})
	wantRefusal(t, err, "set --backup-restore again")
}

func TestForceNeedsData(t *testing.T) {
	wantRefusal(t, new(Storage).removeOthers(t.Context(), Config{}), "has not received the data")
}

package archive

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

func writeCertificate(t *testing.T, server *httptest.Server) string {
	file := filepath.Join(t.TempDir(), "ca.pem")
	must.OK(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	return file
}

func newIdentity(t *testing.T) (file, recipient string) {
	identity, err := age.GenerateHybridIdentity()
	file = filepath.Join(t.TempDir(), "identity.txt")
	must.OK(t, err)
	must.OK(t, os.WriteFile(file, []byte(identity.String()+"\n"), 0o600))
	return file, identity.Recipient().String()
}

// state is all that a cluster has after a change between call and back.
type state struct {
	call, back time.Time
	revision   int64
	text       string
}

func asRoot(t *testing.T, endpoints ...string) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Username: "root", Password: "pw", DialTimeout: waitTimeout, Logger: zap.NewNop()})
	must.OK(t, err)
	return c
}

// read returns the keys with their revisions, the leases, and the users with their rights. c must have one endpoint:
// a list of leases is not linearizable, and is current only at the member that has just read the keys.
func read(ctx context.Context, c *clientv3.Client) (revision int64, _ string, _ error) {
	keys, err := c.Get(ctx, "", clientv3.WithPrefix())
	if err != nil {
		return 0, "", err
	}
	var lines []string
	for _, kv := range keys.Kvs {
		lines = append(lines, fmt.Sprintf("key %s=%.20s %d %d %d %x", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease))
	}
	leases, err := c.Leases(ctx)
	if err != nil {
		return 0, "", err
	}
	for _, l := range leases.Leases {
		lines = append(lines, fmt.Sprintf("lease %x", l.ID))
	}
	users, err := c.UserList(ctx)
	if err != nil {
		return 0, "", err
	}
	role, err := c.RoleGet(ctx, "app")
	if err != nil {
		return 0, "", err
	}
	slices.Sort(lines)
	return keys.Header.Revision, fmt.Sprint(strings.Join(lines, "\n"), "\n", users.Users, role.Perm), nil
}

// change makes a random change. An error leaves its outcome open, which the next state shows.
func change(ctx context.Context, c *clientv3.Client, rng *rand.Rand, revision int64, leases *[]clientv3.LeaseID) (err error) {
	key := fmt.Sprint("k", rng.IntN(12))
	switch kind := rng.IntN(12); {
	case kind == 0:
		var l *clientv3.LeaseGrantResponse
		if l, err = c.Grant(ctx, 100_000); err == nil {
			*leases = append(*leases, l.ID)
		}
	case kind == 1 && len(*leases) > 1:
		_, err = c.Revoke(ctx, (*leases)[0])
		*leases = (*leases)[1:]
	case kind == 2:
		_, err = c.UserAdd(ctx, fmt.Sprint("u", rng.Uint32()), "pw")
	case kind == 3:
		_, err = c.RoleGrantPermission(ctx, "app", key, "", clientv3.PermissionType(rng.IntN(3)))
	case kind == 4:
		_, _ = c.Compact(ctx, revision) // may be compacted already
	case kind == 5:
		_, err = c.Delete(ctx, key)
	case kind == 6 && len(*leases) > 0:
		_, err = c.Put(ctx, key, "leased", clientv3.WithLease((*leases)[0]))
	default:
		_, err = c.Put(ctx, key, fmt.Sprint(rng.Uint64(), strings.Repeat(" ", rng.IntN(5000))))
	}
	return err
}

// live makes a random history, with a killed leader and a replaced member, and returns its states.
func live(t *testing.T, c *cluster.Cluster, rng *rand.Rand) (states []state) {
	ctx := limited(t)
	for _, args := range []string{"user add root:pw", "user grant-role root root", "role add app", "auth enable"} {
		run(t, nil, append(strings.Fields(args), "--endpoints", c.Members[0].ClientURL)...)
	}
	awaitArchived(t, c)
	var leases []clientv3.LeaseID
	last := state{revision: 1}
	for _, fault := range []func(leader *cluster.Member){
		func(leader *cluster.Member) { leader.Kill() },
		func(leader *cluster.Member) { wipe(t, leader) },
		func(*cluster.Member) {},
	} {
		root, reader := asRoot(t, c.Endpoints()...), asRoot(t, c.Endpoints(rng.IntN(c.Size()))...)
		for range 25 {
			s := state{call: time.Now()}
			if err := change(ctx, root, rng, last.revision, &leases); err != nil {
				t.Log(err)
			}
			cluster.Eventually(t, waitTimeout, func() (err error) { s.revision, s.text, err = read(ctx, reader); return err })
			s.back = time.Now()
			states, last = append(states, s), s
			time.Sleep(time.Duration(rng.Float64() * rng.Float64() * float64(600*time.Millisecond)))
		}
		var leader *cluster.Member
		cluster.Eventually(t, waitTimeout, func() error {
			for _, leader = range c.Members {
				if leader.Metrics(t)["etcd_server_is_leader"].GetMetric()[0].GetGauge().GetValue() == 1 {
					return nil
				}
			}
			return fmt.Errorf("no leader")
		})
		must.OK(t, errors.Join(root.Close(), reader.Close()))
		fault(leader)
		c.Start(t)
	}
	return states
}

func TestRandomHistory(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	t.Run("directory", func(t *testing.T) {
		t.Parallel()
		randomHistory(t, t.TempDir(), nil, nil)
	})
	t.Run("encrypted bucket", func(t *testing.T) {
		t.Parallel()
		b := newBucket(t)
		identity, recipient := newIdentity(t)
		randomHistory(t, b.url, []string{"--backup-recipients", recipient}, []string{"--identity-file", identity})
		other, _ := newIdentity(t)
		refused(t, "set --identity-file", "backup", "verify", b.url)
		refused(t, "other recipients", "backup", "verify", b.url, "--latest", "--identity-file", other)
		awaitOutput(t, "encrypted", "backup", "list", b.url)
	})
}

func randomHistory(t *testing.T, url string, writing, reading []string) {
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 1))
	c := joined(t, append(writing, "--backup-url", url, "--bcrypt-cost", "4", "--snapshot-count", "10")...)
	c.Start(t)
	states := live(t, c, rng)
	awaitArchived(t, c) // the simulation checks the two seconds
	wipe(t, c.Members...)

	var verified struct{ Verified []struct{ Checksums int } }
	run(t, &verified, append([]string{"backup", "verify", url}, reading...)...)
	if len(verified.Verified) == 0 || verified.Verified[len(verified.Verified)-1].Checksums == 0 {
		t.Errorf("verify has compared nothing: %+v", verified)
	}
	// restored serves a restore with its revisions, and reads it.
	restored := func(flags ...string) (got state) {
		m := cluster.NewMember(t, "m")
		snapshot, printed := archivedSnapshot(t, url, slices.Concat(reading, flags)...)
		restoreSnapshot(t, m, snapshot, "--keep-revisions")
		m.Restart(t)
		defer m.Kill()
		root := asRoot(t, m.ClientURL)
		defer root.Close()
		var err error
		if got.revision, got.text, err = read(limited(t), root); err != nil || got.revision != printed {
			t.Fatalf("%q has printed revision %d, and restored %d: %v", flags, printed, got.revision, err)
		}
		return got
	}
	if got, want := restored(), states[len(states)-1]; got.text != want.text {
		t.Errorf("the newest state is\n%s\nwant\n%s", got.text, want.text)
	}
	first := slices.IndexFunc(states, func(s state) bool { return s.call.Sub(states[0].back) > 2*time.Second })
	for range *moments {
		at := states[first+rng.IntN(len(states)-first)].call.Add(-time.Duration(rng.IntN(500)) * time.Millisecond)
		got, fits := restored("--at", at.Format(time.RFC3339Nano)), false
		for i, s := range states[:len(states)-1] {
			fits = fits || s.text == got.text && s.revision == got.revision && !s.call.After(at) && states[i+1].back.Add(time.Second).After(at)
		}
		if !fits {
			t.Errorf("the cluster did not have revision %d with this state in the second before %v:\n%s", got.revision, at, got.text)
		}
	}
	want := states[len(states)/2].revision
	got := restored("--rev", fmt.Sprint(want))
	if got.revision != want || !slices.ContainsFunc(states, func(s state) bool { return s.text == got.text }) {
		t.Errorf("--rev %d has restored revision %d:\n%s", want, got.revision, got.text)
	}
}

func value(t *testing.T, c *client.Client, key string) (string, int64) {
	t.Helper()
	r, err := c.Get(limited(t), key)
	must.OK(t, err)
	if len(r.Kvs) == 0 {
		return "", r.Header.Revision
	}
	return string(r.Kvs[0].Value), r.Header.Revision
}

func put(t *testing.T, c *client.Client, key, value string) int64 {
	t.Helper()
	r, err := c.Put(limited(t), key, value)
	must.OK(t, err)
	return r.Header.Revision
}

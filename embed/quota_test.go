package embed_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// startMember starts a member of a cluster in memory, which ends with the test.
func startMember(t *testing.T, all []testbed.Member, i int, change func(*embed.Config)) *embed.Node {
	t.Helper()
	cfg, m := embed.NewConfig(), all[i]
	cfg.Name, cfg.Dir, cfg.Logger, cfg.UnsafeNoFsync = m.Name, t.TempDir(), zap.NewNop(), true
	cfg.PeerListeners, cfg.PeerDialer = append(cfg.PeerListeners, m.Listener), m.Dial
	cfg.AdvertisePeerURLs, cfg.InitialCluster = []string{m.URL}, testbed.InitialCluster(all)
	change(cfg)
	n, err := embed.Start(t.Context(), cfg)
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, n.Close()) })
	return n
}

// fill writes values of a size until the quota is full, and returns the error and the last revision.
func fill(t *testing.T, c *client.Client, size int, key func(i int) string) (rev int64, err error) {
	for i := range 100 {
		r, err := c.Put(testnode.Context(t), key(i), strings.Repeat("v", size))
		if err != nil {
			return rev, err
		}
		rev = r.Header.Revision
		time.Sleep(200 * time.Millisecond) // the quota counts what is in the data file
	}
	return rev, nil
}

// The error of a full quota names the cure, and the cure works at once, also through another member.
func TestFullQuota(t *testing.T) {
	testenv.SkipLong(t)
	for _, size := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			var nodes []*embed.Node
			members := testbed.InMemory(t).Cluster(size)
			for i := range members {
				nodes = append(nodes, startMember(t, members, i, func(c *embed.Config) { c.QuotaBytes = 1 << 20 }))
			}
			ctx, last := testnode.Context(t), nodes[size-1]
			other, err := client.NewFromConn(namespace.Conn(last.Conn(), "app/"))
			must.OK(t, err)
			defer other.Close()

			for _, c := range []*client.Client{nodes[0].Client(), other} {
				rev, err := fill(t, c, 100<<10, func(int) string { return "k" })
				for _, cure := range []string{"Compact", strconv.FormatInt(rev, 10), "AutoCompactionRetention"} {
					if !errors.Is(err, errs.ErrNoSpace) || !strings.Contains(err.Error(), cure) {
						t.Fatalf("got %v, want ErrNoSpace with %q", err, cure)
					}
				}
				_, err = other.Compact(ctx, rev)
				must.OK(t, err)
				_, err = other.Put(ctx, "k", "v")
				must.OK(t, err)
			}

			// A compaction that frees too little does not wait for the end of the alarm.
			r, err := other.Put(ctx, "k", "v")
			must.OK(t, err)
			_, err = other.Compact(ctx, r.Header.Revision, client.WithPhysical())
			must.OK(t, err)
			rev, _ := fill(t, other, 40<<10, strconv.Itoa)
			begin := time.Now()
			_, err = other.Compact(ctx, rev)
			must.OK(t, err)
			wantAfter(t, "Compact returns", begin, time.Now(), 0, soon)
			if _, err = other.Put(ctx, "k", "v"); !errors.Is(err, errs.ErrNoSpace) {
				t.Errorf("got %v", err)
			}
		})
	}
}

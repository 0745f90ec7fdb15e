package power

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

var (
	errLost  = errors.New("acknowledged writes are lost")
	errEnded = errors.New("a member has ended")
)

// repaired matches the log of a member that has found damage. Its repair would hide that from the other checks.
var repaired = regexp.MustCompile(`(data of a member differ|CORRUPT|seems to be damaged|named pair was damaged).*`)

// ready waits until all members serve. It returns an error at once if one has ended.
func (d *drill) ready(ctx context.Context) error {
	var ended error
	for _, m := range d.machines {
		wait := time.Second
		err := cluster.Poll(ctx, limit, func() error {
			if ended = d.ended(); ended != nil {
				return nil
			}
			ctx, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			wait = min(2*wait, attempt)
			_, err := m.client.Get(ctx, "mark")
			return err
		})
		if err := cmp.Or(ended, err); err != nil {
			return fmt.Errorf("%s does not serve: %w", m.Name, err)
		}
	}
	return nil
}

func (d *drill) ended() error {
	for _, m := range d.machines {
		if !m.Running() {
			return fmt.Errorf("%w: %s: %s", errEnded, m.Name, cluster.Tail(m.Log(), 1))
		}
	}
	return nil
}

// verify returns an error unless all members serve, are intact, and have all acknowledged writes.
func (d *drill) verify(ctx context.Context) error {
	if err := d.ready(ctx); err != nil {
		return err
	}
	revision, err := d.mark(ctx)
	if err != nil {
		return fmt.Errorf("the cluster accepts no write: %w", err)
	}
	hashes := map[uint32][]string{}
	for _, m := range d.machines {
		if err := cmp.Or(d.writes.findAll(ctx, m.client), m.intact(ctx)); err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		r, err := retry(ctx, func(ctx context.Context) (*clientv3.HashKVResponse, error) {
			return m.client.HashKV(ctx, m.ClientURL, revision)
		})
		if err != nil {
			return fmt.Errorf("%s computes no hash: %w", m.Name, err)
		}
		hashes[r.Hash] = append(hashes[r.Hash], m.Name)
	}
	if len(hashes) > 1 {
		return fmt.Errorf("the hashes at revision %d differ: %v", revision, hashes)
	}
	return nil
}

// findAll returns an error unless a member has each acknowledged write, with its value and its revision.
func (l *ledger) findAll(ctx context.Context, c *clientv3.Client) error {
	r, err := retry(ctx, func(ctx context.Context) (*clientv3.GetResponse, error) {
		return c.Get(ctx, prefix, clientv3.WithPrefix())
	})
	if err != nil {
		return err
	}
	found := map[any]int64{}
	for _, kv := range r.Kvs {
		if key := string(kv.Key); string(kv.Value) == valueOf(key) {
			found[key] = kv.ModRevision
		}
	}
	var lost []any
	for key, revision := range l.revisions.Range {
		if found[key] != revision {
			lost = append(lost, key)
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("%d %w, such as %s", len(lost), errLost, lost[0])
	}
	return nil
}

// intact returns an error if the member has an alarm, or has ever found damage.
func (m *machine) intact(ctx context.Context) error {
	r, err := retry(ctx, m.client.AlarmList)
	if err != nil {
		return err
	}
	if found := repaired.FindString(m.WholeLog()); found != "" || len(r.Alarms) > 0 {
		return fmt.Errorf("the alarms are %v, and the log has %q", r.Alarms, found)
	}
	return nil
}

// archived returns the newest revision that the archive can restore, or an error if that is below want.
func (d *drill) archived(t *testing.T, want int64) (int64, error) {
	r := cluster.Run(t, limit, "backup", "verify", d.archive(), "--latest", "-w", "json")
	var out struct{ Verified []struct{ Revision int64 } }
	if r.Code != 0 || json.Unmarshal([]byte(r.Stdout), &out) != nil || len(out.Verified) != 1 || out.Verified[0].Revision < want {
		return 0, fmt.Errorf("the archive lacks revision %d: %+v", want, r)
	}
	return out.Verified[0].Revision, nil
}

// awaitArchived waits until the archive has all earlier writes and one more. It returns its newest revision.
func (d *drill) awaitArchived(t *testing.T) (newest int64) {
	t.Helper()
	want := must.Get(d.mark(t.Context()))(t)
	cluster.Eventually(t, limit, func() (err error) {
		time.Sleep(500 * time.Millisecond) // a check costs more than the upload
		newest, err = d.archived(t, want)
		return err
	})
	return newest
}

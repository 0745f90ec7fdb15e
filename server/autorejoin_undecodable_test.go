package server

import (
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

// storeField writes a field with valid checksums to the data file of member i, which must have stopped.
func (c *cluster) storeField(i int, id uint64, bucket backend.Bucket, key, value string) {
	b := must.Get(backend.Open(c.cfgs[i].dir().Data(), backend.Options{Member: id, NoSync: true}))(c.t)
	b.Put(bucket, []byte(key), []byte(value))
	must.OK(c.t, b.Commit(b.Position(), true), b.Close())
}

// A member rejoins if it cannot decode a field, unless the file has a newer format. Package apply tests all fields.
func TestAutoRejoinAfterUndecodableField(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for key, bucket := range map[string]backend.Bucket{
		"lease": backend.BucketLease, "clusterVersion": backend.BucketCluster, backend.MetaScheduledCompactRev: backend.BucketMeta,
	} {
		virtually(t, key, func(t *testing.T) {
			c := written(t, 3)
			old, before := c.retire(2)
			c.storeField(2, old, bucket, key, "x")
			c.start(2)
			c.autoRejoined(2, old, before)
		})
	}
	virtually(t, "newer format", func(t *testing.T) {
		c := written(t, 3)
		id, _ := c.retire(2)
		c.storeField(2, id, backend.BucketLease, "lease", "x")
		c.storeField(2, id, backend.BucketCluster, "origin", (member.MaxLevel+1).Notice()+"; origin 1")
		if c.stays(2, "run a newer release") {
			t.Error("the member has waited")
		}
	})
}

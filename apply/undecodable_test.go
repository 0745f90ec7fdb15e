package apply_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// field is a key of the data file with its value.
type field struct {
	bucket     backend.Bucket
	key, value string
}

// rowKey is the key of a row after those of fileWith.
const rowKey = "\x00\x00\x00\x00\x00\x00\x00\x09_\x00\x00\x00\x00\x00\x00\x00\x00"

// undecodableFields has a wrong value for each field that a member decodes.
var undecodableFields = map[string]field{
	"key of a row":           {backend.BucketKey, "x", "\x0a\x01k"},
	"row":                    {backend.BucketKey, rowKey, "\xff"},
	"row without a key":      {backend.BucketKey, rowKey, "\x10\x01"},
	"type of a row's value":  {backend.BucketKey, rowKey, "\x0a\x01k\x28\x01"},
	"type of a row's lease":  {backend.BucketKey, rowKey, "\x0a\x01k\x32\x00"},
	"empty tombstone":        {backend.BucketKey, rowKey + "t", ""},
	"index":                  {backend.BucketMeta, backend.MetaConsistentIndex, "x"},
	"term":                   {backend.BucketMeta, backend.MetaTerm, "x"},
	"configuration":          {backend.BucketMeta, backend.MetaConfState, "{"},
	"scheduled compaction":   {backend.BucketMeta, backend.MetaScheduledCompactRev, "x"},
	"finished compaction":    {backend.BucketMeta, backend.MetaFinishedCompactRev, "x"},
	"checksum":               {backend.BucketMeta, "coorddSum", "x"},
	"id of a lease":          {backend.BucketLease, "x", ""},
	"lease":                  {backend.BucketLease, "12345678", "\xff"},
	"another lease":          {backend.BucketLease, "12345678", "\x08\x01"},
	"key of an alarm":        {backend.BucketAlarm, "\xff", ""},
	"alarm":                  {backend.BucketAlarm, "\x08\x01", "\xff"},
	"id of a member":         {backend.BucketMembers, "x", "{}"},
	"member":                 {backend.BucketMembers, "1", "{"},
	"another member":         {backend.BucketMembers, "1", `{"id":2}`},
	"removed member":         {backend.BucketMembersRemoved, "x", "removed"},
	"cluster version":        {backend.BucketCluster, "clusterVersion", "3.x.0"},
	"raise of the level":     {backend.BucketCluster, "clusterVersion", member.MaxLevel.Notice() + "; x"},
	"downgrade":              {backend.BucketCluster, "downgrade", "{"},
	"changes of members":     {backend.BucketCluster, "changes", "x"},
	"origin":                 {backend.BucketCluster, "origin", "x"},
	"origin with a level":    {backend.BucketCluster, "origin", member.MaxLevel.Notice() + "; origin x"},
	"level":                  {backend.BucketCluster, "origin", "format level x needs a newer release of coordd; origin 1"},
	"auth enabled":           {backend.BucketAuth, "authEnabled", "\x03"},
	"auth revision":          {backend.BucketAuth, "authRevision", "x"},
	"user":                   {backend.BucketAuthUsers, "u", "\xff"},
	"another user":           {backend.BucketAuthUsers, "u", "\x0a\x01v"},
	"role":                   {backend.BucketAuthRoles, "r", "\xff"},
	"another role":           {backend.BucketAuthRoles, "r", "\x0a\x01s"},
	"head of the outcomes":   {backend.BucketOutcomes, "h", "x"},
	"outcome of a key":       {backend.BucketOutcomes, "k", "x"},
	"outcomes of a client":   {backend.BucketOutcomes, "s", "x"},
	"times":                  {backend.BucketTimes, "x", "x"},
	"quota":                  {backend.BucketQuotas, "q/a", "\xff"},
	"written bytes of quota": {backend.BucketQuotas, "w", "\x02"},
}

// openAs opens a data file as a member does, and closes it.
func openAs(id uint64, path string) error {
	m, err := apply.Open(path, apply.Options{Backend: backend.Options{Member: id, NoSync: true, CheckRow: mvcc.CheckRow}})
	if err != nil {
		return err
	}
	return errors.Join(m.Damage(), m.Close())
}

// putRaw writes a key to a bucket of a closed file, and leaves its checksums as they are.
func putRaw(t *testing.T, path, bucket, key, value string) {
	db := must.Get(bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true}))(t)
	must.OK(t, db.Update(func(tx *bbolt.Tx) error {
		return must.Get(tx.CreateBucketIfNotExists([]byte(bucket)))(t).Put([]byte(key), []byte(value))
	}), db.Close())
}

// fileWith returns the data file of member 1, of a cluster of two, with some more fields. Its checksums confirm them,
// so only their decoding can fail. A commit replaces the position and the checksum, so these fields are changed
// afterwards.
func fileWith(t *testing.T, fields ...field) string {
	path, o := filepath.Join(t.TempDir(), "db"), backend.Options{Member: 1, NoSync: true}
	m := must.Get(apply.Open(path, apply.Options{Backend: o}))(t)
	must.OK(t, m.Found(1, 1, []member.Member{{ID: 1}, {ID: 2}}, false))
	m.Apply(entryOf(t, 2, 1, put("k", "v", 0)), nil)
	must.OK(t, m.Commit(true), m.Close(), backend.AcceptContents(path, o))
	var later []field
	for _, f := range fields {
		if f.key == backend.MetaConsistentIndex || f.key == backend.MetaTerm || f.key == "coorddSum" {
			later = append(later, f)
		} else {
			putRaw(t, path, f.bucket.String(), f.key, f.value)
		}
	}
	b := must.Get(backend.Open(path, o))(t)
	must.OK(t, b.Commit(backend.Position{Index: 3, Term: 1}, true), b.Close())
	for _, f := range later {
		putRaw(t, path, f.bucket.String(), f.key, f.value)
	}
	return path
}

func TestUndecodableFieldIsDamage(t *testing.T) {
	must.OK(t, openAs(1, fileWith(t)))
	covered := map[backend.Bucket]bool{}
	for name, f := range undecodableFields {
		covered[f.bucket] = true
		path := fileWith(t, f)
		for _, id := range []uint64{1, 2} { // member 2 has received the file
			err := openAs(id, path)
			if damage, ok := errors.AsType[*backend.DamagedError](err); !ok || damage.Path != path || strings.Count(err.Error(), "keep the file") != 1 {
				t.Errorf("%s, member %d: %v", name, id, err)
			}
		}
	}
	for b := backend.BucketKey; b.String() != backend.Bucket(255).String(); b++ {
		if !covered[b] {
			t.Errorf("no field of bucket %s is tested", b)
		}
	}
}

// wantRefusal checks that a file is refused for a reason other than damage, and remains unchanged.
func wantRefusal(t *testing.T, name, path, reason string) {
	t.Helper()
	before := must.Get(os.ReadFile(path))(t)
	if err := openAs(1, path); err == nil || errors.As(err, new(*backend.DamagedError)) || !strings.Contains(err.Error(), reason) {
		t.Errorf("%s: %v", name, err)
	}
	if !bytes.Equal(before, must.Get(os.ReadFile(path))(t)) {
		t.Errorf("%s: the file has changed", name)
	}
}

// A newer format may give each field another meaning, and may add buckets.
func TestNewerFormatIsNoDamage(t *testing.T) {
	notice := (member.MaxLevel + 1).Notice()
	newer, reason := field{backend.BucketCluster, "origin", notice + "; origin 1"}, fmt.Sprint("has format level ", member.MaxLevel+1)
	for name, f := range undecodableFields {
		if f.key != backend.MetaConsistentIndex && f.key != backend.MetaTerm { // these are etcd's, and fail the checksum
			wantRefusal(t, name, fileWith(t, f, newer), reason)
		}
	}
	for _, key := range []string{"origin", "clusterVersion"} {
		wantRefusal(t, key, fileWith(t, field{backend.BucketCluster, key, notice + ", and more"}), reason)
	}
	etcd := field{backend.BucketMeta, backend.MetaStorageVersion, "3.9.0"}
	wantRefusal(t, "newer etcd", fileWith(t, etcd, undecodableFields["lease"]), "storage version")

	// The level alone does not explain a failed checksum, and neither does a new bucket.
	changed, added := fileWith(t), fileWith(t)
	putRaw(t, changed, "cluster", newer.key, newer.value)
	putRaw(t, added, "cluster", "changes", "7")
	putRaw(t, added, "coorddFuture", "k", "v")
	for _, path := range []string{changed, added} {
		if err := openAs(1, path); !errors.As(err, new(*backend.DamagedError)) {
			t.Errorf("a failed checksum: %v", err)
		}
	}
	putRaw(t, changed, "coorddFuture", "k", "v")
	wantRefusal(t, "new bucket", changed, reason)
}

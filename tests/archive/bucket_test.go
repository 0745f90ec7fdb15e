package archive

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/archive/remote"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestLockedBucketWithBreakingDownloads(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	b, ctx := newBucket(t), limited(t)
	must.OK(t, b.admin.MakeBucket(ctx, "locked", minio.MakeBucketOptions{ObjectLocking: true}))
	must.OK(t, b.admin.SetObjectLockConfig(ctx, "locked", new(minio.Compliance), new(uint(1)), new(minio.Days)))
	a, err := archive.Access{URL: strings.Replace(b.url, "backups", "locked", 1)}.Open(remote.Driver{})
	must.OK(t, err)

	b.cut.Store(5 << 20)
	for _, size := range []uint64{100, 20 << 20} { // in one request, and in parts
		data, snapshot := make([]byte, size), archive.Snapshot{At: archive.Position{Origin: 1, Index: size, Print: 1}}
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		for range 2 {
			must.OK(t, a.WriteSnapshot(ctx, snapshot, int64(size), bytes.NewReader(data)))
		}
		if snapshots, err := a.Snapshots(ctx, 1); err != nil || len(snapshots) != 1 {
			t.Errorf("got the bases %v, %v", snapshots, err)
		}
		var got bytes.Buffer
		must.OK(t, a.ReadSnapshot(ctx, snapshot, func(int64) (io.Writer, error) { return &got, nil }))
		if !bytes.Equal(got.Bytes(), data) {
			t.Errorf("the %d bytes differ", size)
		}
		must.OK(t, a.Remove(ctx, snapshot.Name()))
		if err := a.ReadSnapshot(ctx, snapshot, nil); !archive.Vanished(err) {
			t.Errorf("behind a delete marker: got %v", err)
		}
	}
}

// SeaweedFS ends an ordinary listing at 1,002 names, if some of them are delete markers.
func TestVersionedBucketListsPastDeleteMarkers(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	b, ctx := newBucket(t), limited(t)
	must.OK(t, b.admin.EnableVersioning(ctx, "backups"))
	a, err := archive.Access{URL: b.url}.Open(remote.Driver{})
	must.OK(t, err)

	var want []archive.Snapshot
	for index := range uint64(2200) {
		snapshot := archive.Snapshot{At: archive.Position{Origin: 1, Index: index + 1, Print: 1}, Size: 1}
		must.OK(t, a.Write(ctx, snapshot.Name(), []byte{0}))
		if index%1090 < 3 || index == 2199 {
			want = append(want, snapshot)
		} else {
			must.OK(t, a.Remove(ctx, snapshot.Name()))
		}
	}
	if got, err := a.Snapshots(ctx, 1); err != nil || !slices.Equal(got, want) {
		t.Errorf("got the bases %v (%v), want %v", got, err, want)
	}
}

package offline

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func database(t testing.TB) []byte {
	path := filepath.Join(t.TempDir(), "db")
	db := must.Value(bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true}))
	err := db.Update(func(tx *bbolt.Tx) error {
		return must.Value(tx.CreateBucket([]byte("key"))).Put([]byte("k"), bytes.Repeat([]byte("value"), 100_000))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return must.Value(os.ReadFile(path))
}

func gz(data []byte) []byte {
	var b bytes.Buffer
	w := must.Value(gzip.NewWriterLevel(&b, gzip.BestSpeed))
	must.Value(w.Write(data))
	must.Value(0, w.Close())
	return b.Bytes()
}

func zst(data []byte) []byte { return must.Value(zstd.NewWriter(nil)).EncodeAll(data, nil) }

func zipOf(files ...[]byte) []byte {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	must.Value(w.Create("backup/"))
	for i, data := range files {
		must.Value(must.Value(w.Create("backup/" + string(rune('a'+i)))).Write(data))
	}
	must.Value(0, w.Close())
	return b.Bytes()
}

func tarOf(files ...[]byte) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for i, data := range files {
		must.Value(0, w.WriteHeader(&tar.Header{Name: "../" + string(rune('a'+i)), Size: int64(len(data))}))
		must.Value(w.Write(data))
	}
	must.Value(0, w.Close())
	return b.Bytes()
}

// unpack returns the snapshot in a file, and expects that no temporary file remains.
func unpack(ctx context.Context, t *testing.T, file []byte, free int64) ([]byte, error) {
	path, temp := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	must.Value(0, os.WriteFile(path, file, 0o600))
	defer func() {
		if left := must.Value(os.ReadDir(temp)); len(left) > 0 {
			t.Errorf("left: %v", left)
		}
	}()
	plain, remove, err := unpackSnapshot(ctx, path, unpackOptions{Dir: temp, Free: func(string) (int64, error) { return free, nil }, Progress: func(_, _ int64) {}})
	if err != nil {
		return nil, err
	}
	defer remove()
	return os.ReadFile(plain)
}

func TestFormats(t *testing.T) {
	db, state := database(t), []byte(`{"state": 1}`)
	for name, file := range map[string][]byte{
		"plain": db, "gzip": gz(db), "zstd": zst(db), "zip": zipOf(db), "tar": tarOf(db),
		"zip with another file": zipOf(state, db, nil), "tar.gz": gz(tarOf(db, state)), "tar.zst": zst(tarOf(state, gz(db))),
		"gzip in two parts": slices.Concat(gz(db[:1000]), gz(db[1000:])),
	} {
		if got, err := unpack(t.Context(), t, file, 1<<30); err != nil || !bytes.Equal(got, db) {
			t.Errorf("%s: %d bytes of %d, %v", name, len(got), len(db), err)
		}
	}
}

func TestRefusals(t *testing.T) {
	testenv.SkipLong(t)
	db := database(t)
	half := func(b []byte) []byte { return b[:len(b)/2] }
	locked := zipOf(db)
	locked[bytes.LastIndex(locked, []byte("PK\x01\x02"))+8] |= 1
	wrongSum := gz(tarOf(db))
	wrongSum[len(wrongSum)-5]++
	for want, files := range map[string][][]byte{
		"incomplete or damaged": {half(gz(db)), half(zst(db)), half(zipOf(db)), half(tarOf(db)), gz(half(tarOf(db))), {0x1f, 0x8b}, wrongSum},
		"zip file":              {tarOf(db, zipOf(db)), gz(zipOf(db))},
		"contains no snapshot":  {gz([]byte("text")), zipOf(), gz(gz(gz(gz(gz(db)))))},
		"several snapshots":     {zipOf(db, db), tarOf(db, gz(db))},
		"expands far beyond":    {slices.Concat(zst(db), bytes.Repeat(zst(make([]byte, 1<<20)), 100_000))},
		"has a password":        {locked},
	} {
		for i, file := range files {
			if _, err := unpack(t.Context(), t, file, 1<<30); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s, file %d: %v", want, i, err)
			}
		}
	}
	if _, err := unpack(t.Context(), t, gz(db), 1<<20); !errors.As(err, new(*unpackSpaceError)) {
		t.Errorf("on a full disk: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := unpack(ended, t, gz(db), 1<<30); !errors.Is(err, context.Canceled) || strings.Contains(err.Error(), "damaged") {
		t.Errorf("after an interrupt: %v", err)
	}
}

func FuzzSnapshot(f *testing.F) {
	head := database(f)[:100]
	for _, file := range [][]byte{gz(head), zst(head), zipOf(head), tarOf(head)} {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		got, err := unpack(t.Context(), t, file, 8<<20)
		if err == nil && !bytes.Equal(got, file) && formatOf(got) != dataFile {
			t.Errorf("the result is no data file: %.100x", got)
		}
	})
}

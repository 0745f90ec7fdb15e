package replay

import (
	"io"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/archive"
)

// unsealed stands for the writer of a cipher.
type unsealed struct{ io.Writer }

func (unsealed) Close() error { return nil }

// mergedLog stores a log that begins after an index, and has a chunk up to each of ends.
func mergedLog(t *testing.T, a *archive.Archive, after uint64, ends ...uint64) archive.Log {
	t.Helper()
	from := archive.PositionOf(1, &raftpb.Entry{Index: &after})
	all, object := archive.Log{From: from, To: from}, []byte(nil)
	for _, end := range ends {
		var entries []*raftpb.Entry
		for i := all.To.Index + 1; i <= end; i++ {
			entries = append(entries, &raftpb.Entry{Index: new(i)})
		}
		l, chunk, err := a.EncodeLog(archive.Header{From: all.To}, entries)
		if err != nil {
			t.Fatal(err)
		}
		all, object = all.Joined(l), append(object, chunk...)
	}
	if err := a.Write(t.Context(), all.Name(), object); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestOnlyNeededChunksAreDecrypted(t *testing.T) {
	decrypted := 0
	a, err := archive.Access{URL: t.TempDir()}.Open(nil)
	if err != nil {
		t.Fatal(err)
	}
	a.Encrypt = func(w io.Writer) (io.WriteCloser, error) { return unsealed{w}, nil }
	a.Decrypt = func(r io.Reader) (io.Reader, error) { decrypted++; return r, nil }
	logs := []archive.Log{mergedLog(t, a, 0, 2, 4, 6), mergedLog(t, a, 3, 5, 8)}
	for name, c := range map[string]struct {
		need    indexRange
		entries []uint64
		chunks  int
		ends    []uint64
	}{
		"exactly one chunk":   {indexRange{2, 4}, []uint64{3, 4}, 1, []uint64{2, 4, 6}},
		"parts of two chunks": {indexRange{3, 5}, []uint64{4, 5}, 2, []uint64{2, 4, 6}},
		"logs that overlap":   {indexRange{4, 8}, []uint64{5, 6, 7, 8}, 2, []uint64{2, 4, 6, 5, 8}},
	} {
		decrypted = 0
		var entries, ends []uint64
		for part, err := range readAhead(t.Context(), a, &archive.Window{Logs: logs}, c.need) {
			if err != nil {
				t.Fatal(err)
			}
			ends = append(ends, part.Last())
			for _, e := range part.entries {
				entries = append(entries, e.GetIndex())
			}
		}
		if !slices.Equal(entries, c.entries) || decrypted != c.chunks {
			t.Errorf("%s: entries %v from %d decrypted chunks, want %v from %d", name, entries, decrypted, c.entries, c.chunks)
		}
		if !slices.Equal(ends, c.ends) { // the replay finds forks by the headers
			t.Errorf("%s: the chunks end at %v", name, ends)
		}
	}
}

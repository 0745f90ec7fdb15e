package peer

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/klauspost/compress/s2"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
)

// textBytes returns data that compress well.
func textBytes(n int) []byte { return bytes.Repeat([]byte("registry"), n/8) }

// counted is a connection that counts its bytes in both directions.
type counted struct {
	net.Conn
	bytes *atomic.Int64
}

func (c counted) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (c counted) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return c.Conn.Write(p)
}

// A file takes fewer bytes on the network, whether the leader sends it or a member asks for it. Both ends
// report the progress in bytes of the file.
func TestCompressedTransfer(t *testing.T) {
	data := textBytes(8 * window) // at most a window is sent before the receiver's metadata arrive
	var wire atomic.Int64
	var mu sync.Mutex
	var ended []Transfer
	set := func(c *Config) {
		c.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := Dialing{}.dial(ctx, addr)
			return counted{conn, &wire}, err
		}
		c.Data = func(context.Context, *peerpb.DataRequest) (*Snapshot, error) { return fileOf(12, data), nil }
		c.Hooks.Transfer = func(x Transfer) {
			mu.Lock()
			defer mu.Unlock()
			if x.Ended {
				ended = append(ended, x)
			}
		}
	}
	a, b := newEnd(t, 1, "", set), newEnd(t, 2, "", set)
	a.file = fileOf(12, data)
	a.knows(b)
	b.knows(a)
	a.tr.Send([]*raftpb.Message{snapMessage(1, 2, 10)})
	a.until("reported", func() bool { return len(a.snapshots) == 1 })
	b.note(func() {
		if n := wire.Swap(0); !bytes.Equal(b.files[12], data) || n > 2*window {
			t.Errorf("a snapshot: %d bytes arrived as %d", len(b.files[12]), n)
		}
	})
	mu.Lock()
	want := []Transfer{
		{Member: 1, Index: 12, Size: 8 * window, Done: 8 * window, Ended: true},
		{Member: 2, Outgoing: true, Index: 12, Size: 8 * window, Done: 8 * window, Ended: true},
	}
	if !slices.Equal(ended, want) {
		t.Errorf("the hooks got %+v", ended)
	}
	mu.Unlock()
	var got []byte
	store := func(_ *raftpb.SnapshotMetadata, _ int64, r io.Reader) (err error) {
		got, err = io.ReadAll(r)
		return err
	}
	err := b.tr.Data(t.Context(), 1, &peerpb.DataRequest{}, store)
	if n := wire.Load(); err != nil || !bytes.Equal(got, data) || n > window {
		t.Errorf("a file on request: %d bytes arrived as %d: %v", len(got), n, err)
	}
}

// Random chunks stay as they are, and few of them are tried. Compression resumes in a later part of the file.
func TestCompressorTakesSamples(t *testing.T) {
	var c compressor
	var e expander
	random, text := randomBytes(chunkBytes), textBytes(chunkBytes)
	for i := range 3 * (plainChunks + 1) {
		data := text
		if i <= plainChunks+1 { // two samples are random
			data = random
		}
		chunk := c.chunk(data)
		if want := i >= 2*(plainChunks+1); (chunk.GetCompressed() != nil) != want {
			t.Fatalf("chunk %d: compressed is not %v", i, want)
		}
		if got, err := e.data(chunk); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("chunk %d has changed: %v", i, err)
		}
	}
}

func TestExpansionIsBounded(t *testing.T) {
	//lint:ignore SA1019 S2 is the format between members
	whole, tooLarge := s2.Encode(nil, textBytes(chunkBytes)), s2.Encode(nil, textBytes(chunkBytes+8))
	for name, block := range map[string][]byte{
		"too large":       tooLarge,
		"claims 2 GB":     binary.AppendUvarint(nil, 1<<31-1),
		"claims too few":  append(binary.AppendUvarint(nil, chunkBytes-1), whole[3:]...),
		"cut short":       whole[:len(whole)-1],
		"without a start": {0xff},
	} {
		chunk := &peerpb.SnapshotChunk{Part: &peerpb.SnapshotChunk_Compressed{Compressed: block}}
		if data, err := new(expander).data(chunk); status.Code(err) != codes.DataLoss {
			t.Errorf("%s: %d bytes, %v", name, len(data), err)
		}
	}
}

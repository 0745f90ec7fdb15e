package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

func TestHexHasEachByte(t *testing.T) {
	var all []byte
	var want, got strings.Builder
	for c := range 256 {
		all = append(all, byte(c))
		fmt.Fprintf(&want, `\x%02x`, c)
	}
	p := Printer{Out: &got, Format: "simple", hex: true}
	must.OK(t, p.Show(RangeView(&rpcpb.RangeResponse{Kvs: []*kvpb.KeyValue{{Key: all, Value: all}}}, false)))
	if got.String() != strings.Repeat(want.String()+"\n", 2) {
		t.Errorf("got %s", &got)
	}
}

// filling is a writer that fails once, after some writes.
type filling struct{ left int }

func (f *filling) Write(p []byte) (int, error) {
	if f.left--; f.left == -1 {
		return 0, io.ErrShortWrite
	}
	return len(p), nil
}

// largeRange returns the view of 20 MB in 200 pairs.
func largeRange() View {
	kv := &kvpb.KeyValue{Key: bytes.Repeat([]byte("k"), 50_000), Value: bytes.Repeat([]byte{0xff}, 50_000)}
	return RangeView(&rpcpb.RangeResponse{Kvs: slices.Repeat([]*kvpb.KeyValue{kv}, 200)}, false)
}

func TestLargeRangeNeedsLittleMemory(t *testing.T) {
	view := largeRange()
	for _, hex := range []bool{false, true} {
		p := Printer{Out: io.Discard, Format: "simple", hex: hex, raw: true}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		must.OK(t, p.Show(view))
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 4<<20 {
			t.Errorf("hex=%t: allocated %d bytes", hex, allocated)
		}
	}
}

func TestFailedPieceEndsTheOutput(t *testing.T) {
	out := &filling{left: 2}
	err := (&Printer{Out: out, Format: "simple"}).Show(largeRange())
	if !errors.Is(err, io.ErrShortWrite) || out.left != -1 {
		t.Errorf("got %v, and %d further writes", err, -1-out.left)
	}
}

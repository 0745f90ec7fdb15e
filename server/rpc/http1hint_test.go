package rpc

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"pgregory.net/rapid"
)

// Each refusal gets the hint and nothing else changes, however the frames are divided into writes.
func TestHintIsAddedToRefusalsOnly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var sent, block, received bytes.Buffer
		framer, encoder := http2.NewFramer(&sent, nil), hpack.NewEncoder(&block)
		encoder.SetMaxDynamicTableSize(rapid.SampledFrom([]uint32{0, 200, headerTableBytes}).Draw(t, "table"))
		var want [][]hpack.HeaderField
		const data = "\x03415 is data"
		for i, status := range rapid.SliceOf(rapid.SampledFrom([]string{"200", "200", "400", "415"})).Draw(t, "statuses") {
			fields := []hpack.HeaderField{
				{Name: ":status", Value: status},
				{Name: "content-type", Value: "application/grpc"},
				{Name: "grpc-status", Value: rapid.SampledFrom([]string{"3", "415"}).Draw(t, "code")},
				{Name: "grpc-message", Value: strings.Repeat("x", 300*rapid.IntRange(0, 5).Draw(t, "message"))},
			}
			block.Reset()
			for _, f := range fields {
				_ = encoder.WriteField(f)
			}
			id, cut := uint32(2*i+1), max(block.Len()-rapid.IntRange(0, 1).Draw(t, "continued"), 1)
			_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Next(cut), EndHeaders: block.Len() == 0})
			if block.Len() > 0 {
				_ = framer.WriteContinuation(id, true, block.Bytes())
			}
			_ = framer.WriteData(id, true, []byte(data))
			if status == "415" {
				fields = append(fields, hpack.HeaderField{Name: hintName, Value: hintText})
			}
			want = append(want, fields)
		}
		var h http1Hint
		for sent.Len() > 0 {
			received.Write(h.rewrite(sent.Next(rapid.IntRange(1, 500).Draw(t, "write"))))
		}
		client := http2.NewFramer(nil, &received)
		client.ReadMetaHeaders = hpack.NewDecoder(headerTableBytes, nil)
		for _, fields := range want {
			frame, err := client.ReadFrame()
			if got, ok := frame.(*http2.MetaHeadersFrame); err != nil || !ok || !slices.Equal(got.Fields, fields) {
				t.Fatalf("got %v and the error %v, want %v", frame, err, fields)
			}
			frame, err = client.ReadFrame()
			if got, ok := frame.(*http2.DataFrame); !ok || string(got.Data()) != data {
				t.Fatalf("got %v and the error %v, want the data", frame, err)
			}
		}
	})
}

package hangup

import (
	"bytes"
	"slices"
	"testing"

	"golang.org/x/net/http2"

	"github.com/coordd/coordd/internal/test/must"
)

func TestOwnFramesAreValid(t *testing.T) {
	r := http2.NewFramer(nil, bytes.NewReader(append([]byte(PingFrame), GoAwayFrame(MaxStream)...)))
	if f := must.Get(r.ReadFrame())(t).(*http2.PingFrame); f.IsAck() || string(f.Data[:]) != pingData {
		t.Errorf("got %v", f)
	}
	if f := must.Get(r.ReadFrame())(t).(*http2.GoAwayFrame); f.LastStreamID != MaxStream || f.ErrCode != http2.ErrCodeNo {
		t.Errorf("got %v", f)
	}
}

func TestScanner(t *testing.T) {
	type state struct {
		response, between, goAway bool
		stream                    uint32
	}
	var sent bytes.Buffer
	w, s := http2.NewFramer(&sent, nil), ClientFrames()
	check := func(written error, want state) {
		t.Helper()
		must.OK(t, written)
		response := s.Add(sent.Next(sent.Len()))
		if got := (state{response, s.Between(), s.sawGoAway(), s.LastStream()}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	sent.WriteString(http2.ClientPreface)
	check(w.WriteSettings(), state{between: true})
	check(w.WriteData(9, false, GoAwayFrame(1)), state{between: true})
	check(w.WritePing(false, [8]byte([]byte(pingData))), state{between: true})
	check(w.WritePing(true, [8]byte([]byte(pingData))), state{between: true, response: true})
	check(w.WritePing(true, [8]byte{1}), state{between: true})
	check(w.WriteHeaders(http2.HeadersFrameParam{StreamID: 5}), state{stream: 5})
	check(w.WriteContinuation(5, true, []byte("h")), state{between: true, stream: 5})
	check(w.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, EndHeaders: true}), state{between: true, stream: 5})
	check(w.WriteGoAway(0, http2.ErrCodeNo, nil), state{between: true, stream: 5, goAway: true})
}

// A client may send anything, in any pieces.
func FuzzScanner(f *testing.F) {
	f.Add([]byte(PingFrame), uint8(3))
	f.Add([]byte("\x00\x00\x00\x06\x01\x00\x00\x00\x00\x00\x00\x10\x06\x01\x00\x00\x00\x000123456789abcdef"), uint8(1))
	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		var whole, parts FrameScanner
		want, got := whole.Add(stream), false
		for part := range slices.Chunk(stream, int(size)+1) {
			got = parts.Add(part) || got
		}
		if got != want || parts.Between() != whole.Between() || parts.sawGoAway() != whole.sawGoAway() {
			t.Errorf("%v and %v, or %+v and %+v", got, want, parts, whole)
		}
	})
}

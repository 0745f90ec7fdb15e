package hangup

// This file follows the frames of an HTTP/2 connection (RFC 9113), and has the frames that a server adds to
// those of gRPC.

import "encoding/binary"

const (
	// clientPreface is what a client sends before its first frame.
	clientPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

	// pingData tells the responses to PingFrame from those to the pings of gRPC.
	pingData = "coordd\x00\x00"

	// PingFrame is a PING frame: the length of the payload, type 6, no flags, stream 0, and the payload.
	PingFrame = "\x00\x00\x08\x06\x00\x00\x00\x00\x00" + pingData

	// MaxStream is the highest id of a stream.
	MaxStream = 1<<31 - 1
)

// GoAwayFrame returns a GOAWAY frame without an error. last is the id of the last stream that may be served.
func GoAwayFrame(last uint32) []byte {
	const header = "\x00\x00\x08\x07\x00\x00\x00\x00\x00"
	frame := binary.BigEndian.AppendUint32([]byte(header), last)
	return binary.BigEndian.AppendUint32(frame, 0)
}

// Types of frames.
const (
	typeHeaders      = 1
	typePing         = 6
	typeGoAway       = 7
	typeContinuation = 9
)

// Flags of frames.
const (
	flagAck        = 1
	flagEndHeaders = 4
)

// FrameScanner follows the bytes that one end of a connection sends. Its zero value is for those of the server.
type FrameScanner struct {
	header  [9]byte // the header of the current frame
	have    int     // length of the part of the next header that was added
	payload int     // length of the missing part of the payload
	data    [len(pingData)]byte
	block   bool // a header block is incomplete, which only a CONTINUATION frame may follow
	stream  uint32
	goAway  bool
}

// ClientFrames returns a FrameScanner for the bytes of the client.
func ClientFrames() FrameScanner { return FrameScanner{payload: len(clientPreface)} }

// Add adds the next bytes. It reports whether they complete a response to [PingFrame].
func (s *FrameScanner) Add(p []byte) (response bool) {
	for len(p) > 0 {
		if s.payload == 0 {
			p = p[s.addHeader(p):]
			continue
		}
		n := min(s.payload, len(p))
		response = s.addPayload(p[:n]) || response
		p = p[n:]
	}
	return response
}

// addHeader adds the bytes of p that belong to the next header, and returns their number.
func (s *FrameScanner) addHeader(p []byte) int {
	n := copy(s.header[s.have:], p)
	s.have += n
	if s.have < len(s.header) {
		return n
	}
	s.have = 0
	s.payload = int(s.header[0])<<16 | int(s.header[1])<<8 | int(s.header[2])
	switch s.header[3] {
	case typeHeaders, typeContinuation:
		s.block = s.header[4]&flagEndHeaders == 0
		s.stream = max(s.stream, binary.BigEndian.Uint32(s.header[5:])&MaxStream)
	case typeGoAway:
		s.goAway = true
	}
	return n
}

// addPayload adds a part of the current payload. It reports whether that part completes a response to [PingFrame].
func (s *FrameScanner) addPayload(part []byte) (response bool) {
	isAck := s.header[3] == typePing && s.header[4]&flagAck != 0
	if isAck && s.payload <= len(s.data) {
		copy(s.data[len(s.data)-s.payload:], part)
	}
	s.payload -= len(part)
	return isAck && s.payload == 0 && string(s.data[:]) == pingData
}

// Between reports whether any other frame may follow.
func (s *FrameScanner) Between() bool { return s.have == 0 && s.payload == 0 && !s.block }

// LastStream returns the highest stream id of a header block.
func (s *FrameScanner) LastStream() uint32 { return s.stream }

// sawGoAway reports whether the header of a GOAWAY frame was added.
func (s *FrameScanner) sawGoAway() bool { return s.goAway }

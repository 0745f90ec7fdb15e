package rpc

import (
	"bytes"
	"slices"

	"golang.org/x/net/http2/hpack"
)

// The header that an http1Hint adds.
const (
	hintName = "coordd-hint"
	hintText = "this port serves only gRPC over HTTP/2; use HTTP/1.1 for the HTTP API, also from a load balancer to the members"
	// hintField is that header in HPACK, as a literal that enters no table. Each length must be below 127.
	hintField = "\x00" + string(rune(len(hintName))) + hintName + string(rune(len(hintText))) + hintText
)

const (
	frameHeaderBytes = 9
	maxFramePayload  = 16 << 10 // every client accepts this size
	headerTableBytes = 4096     // the largest HPACK table that gRPC uses for responses
)

// http1Hint adds a header to each response with status 415, which says to use HTTP/1.1.
//
// All HTTP/2 connections go to gRPC, which refuses other requests before any of its hooks run. A load balancer can send
// both kinds over one connection, so the refusal is changed on its way out. It gets no body, because that would count
// against flow control without gRPC's knowledge.
type http1Hint struct {
	held []byte // the start of a frame that cannot be judged yet; gRPC writes the rest at once
	skip int    // length of the missing payload of a frame without headers
	// decoder follows the header blocks from the first refusal on, since later ones only refer to it. Until then it is
	// nil.
	decoder *hpack.Decoder
	refused bool // the current header block has the status 415
}

// rewrite returns the bytes to write in place of p, which it does not change.
func (h *http1Hint) rewrite(p []byte) []byte {
	if h.held != nil {
		p = append(h.held, p...)
		h.held = nil
	}
	at := h.skip
	for at+frameHeaderBytes <= len(p) {
		length := int(p[at])<<16 | int(p[at+1])<<8 | int(p[at+2])
		end := at + frameHeaderBytes + length
		if kind := p[at+3]; kind == typeHeaders || kind == typeContinuation {
			if end > len(p) {
				break
			}
			if length += len(hintField); h.endsRefusal(p[at:end]) && length <= maxFramePayload {
				p = slices.Concat(p[:end], []byte(hintField), p[end:])
				p[at+1], p[at+2] = byte(length>>8), byte(length)
				end += len(hintField)
			}
		}
		at = end
	}
	if h.skip = max(at-len(p), 0); at < len(p) {
		h.held = bytes.Clone(p[at:])
		return p[:at]
	}
	return p
}

// endsRefusal reports whether a frame with headers completes a response with status 415.
func (h *http1Hint) endsRefusal(frame []byte) bool {
	block := frame[frameHeaderBytes:]
	if h.decoder == nil {
		if frame[3] != typeHeaders || !bytes.Contains(block, []byte("\x03415")) {
			return false
		}
		h.startDecoder()
	}
	_, err := h.decoder.Write(block)
	if err == nil && frame[4]&flagEndHeaders == 0 {
		return false
	}
	if err != nil || h.decoder.Close() != nil {
		h.decoder = nil
	}
	refused := h.refused
	h.refused = false
	return refused
}

// startDecoder starts to decode in the middle of a connection. Empty entries stand for those of the table that it has
// missed.
func (h *http1Hint) startDecoder() {
	h.decoder = hpack.NewDecoder(headerTableBytes, func(f hpack.HeaderField) {
		h.refused = h.refused || f.Name == ":status" && f.Value == "415"
	})
	empty := bytes.Repeat([]byte("\x40\x00\x00"), headerTableBytes/int(hpack.HeaderField{}.Size()))
	_, _ = h.decoder.Write(empty) // these fields are valid
	_ = h.decoder.Close()         // and complete
}

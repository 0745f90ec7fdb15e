package snap

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// ErrDamaged means that a stream or file has a wrong checksum, length or position.
var ErrDamaged = errors.New("snapshot is damaged")

// Position is the place of the last log entry that a snapshot includes.
type Position struct{ Index, Term uint64 }

// Header is the beginning of a stream and of a description file.
type Header struct {
	Position Position
	Size     int64 // bytes of the snapshot file
}

const (
	magic       = "coorddSN"
	version     = 1
	headerBytes = 40
	chunkHeader = 8
	chunkBytes  = 256 << 10 // what Send puts into a chunk
	maxChunk    = 4 << 20   // what Receive accepts
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendHeader appends the magic (8 bytes), version (4), index (8), term (8),
// size (8), and the CRC-32C of all these (4).
func appendHeader(dst []byte, h Header) []byte {
	at := len(dst)
	dst = append(dst, magic...)
	dst = binary.LittleEndian.AppendUint32(dst, version)
	dst = binary.LittleEndian.AppendUint64(dst, h.Position.Index)
	dst = binary.LittleEndian.AppendUint64(dst, h.Position.Term)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(h.Size))
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[at:], castagnoli))
}

func decodeHeader(b []byte) (Header, error) {
	h := Header{
		Position: Position{Index: binary.LittleEndian.Uint64(b[12:]), Term: binary.LittleEndian.Uint64(b[20:])},
		Size:     int64(binary.LittleEndian.Uint64(b[28:])),
	}
	switch {
	case string(b[:8]) != magic:
		return h, fmt.Errorf("%w: expected it to begin with %q, found %q", ErrDamaged, magic, b[:8])
	case binary.LittleEndian.Uint32(b[36:]) != crc32.Checksum(b[:36], castagnoli):
		return h, fmt.Errorf("%w: the checksum of its header does not match", ErrDamaged)
	case binary.LittleEndian.Uint32(b[8:]) != version:
		return h, fmt.Errorf("%w: expected format version %d, found %d: use the same version of coordd on all members", ErrDamaged, version, binary.LittleEndian.Uint32(b[8:]))
	case h.Size < 0:
		return h, fmt.Errorf("%w: its header says it has %d bytes", ErrDamaged, h.Size)
	}
	return h, nil
}

// Send writes a snapshot to w as a stream for Receive. The stream consists of the
// header, the h.Size bytes from r in chunks, and an empty chunk. Each chunk has the
// checksum of all data up to its end. Send stops between two chunks when ctx ends. To
// interrupt a blocked read or write, close the source of r or the target of w. It
// writes 256 KiB at a time, so w needs no buffer.
//
// Deprecated: [Store.Save] needs no stream.
func Send(ctx context.Context, w io.Writer, h Header, r io.Reader) error {
	if _, err := w.Write(appendHeader(nil, h)); err != nil {
		return fmt.Errorf("snap: send the header of snapshot %d: %w", h.Position.Index, err)
	}
	buf := make([]byte, chunkHeader+chunkBytes)
	var crc uint32
	for left := h.Size; ; {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("snap: send snapshot %d: %w", h.Position.Index, context.Cause(ctx))
		}
		n := int(min(left, chunkBytes))
		data := buf[chunkHeader : chunkHeader+n]
		if _, err := io.ReadFull(r, data); err != nil {
			return fmt.Errorf("snap: read snapshot %d to be sent, %d of %d bytes left: %w", h.Position.Index, left, h.Size, err)
		}
		crc = crc32.Update(crc, castagnoli, data)
		binary.LittleEndian.PutUint32(buf[0:], uint32(n))
		binary.LittleEndian.PutUint32(buf[4:], crc)
		if _, err := w.Write(buf[:chunkHeader+n]); err != nil {
			return fmt.Errorf("snap: send snapshot %d, %d of %d bytes left: %w", h.Position.Index, left, h.Size, err)
		}
		if n == 0 {
			return nil
		}
		left -= int64(n)
	}
}

// Receive is Save for a stream made by Send, which must have the given position and size. It returns the file's path.
//
// Deprecated: Use [Store.Save].
func (s *Store) Receive(ctx context.Context, pos Position, size int64, r io.Reader) (path string, err error) {
	want := Header{Position: pos, Size: size}
	err = s.save(want, func(sink func(p []byte, off int64) error) (uint32, error) {
		got, err := readHeader(r)
		if err != nil {
			return 0, err
		}
		if got != want {
			return 0, fmt.Errorf("%w: expected %d bytes at index %d of term %d, the stream has %d bytes at index %d of term %d", ErrDamaged,
				want.Size, want.Position.Index, want.Position.Term, got.Size, got.Position.Index, got.Position.Term)
		}
		return chunks(ctx, want, r, sink)
	})
	if err != nil {
		return "", err
	}
	return s.path(pos.Index), nil
}

// readHeader reads only the header of a stream made by Send.
func readHeader(r io.Reader) (Header, error) {
	var b [headerBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return Header{}, fmt.Errorf("snap: read the header of a snapshot: %w", noEOF(err))
	}
	h, err := decodeHeader(b[:])
	if err != nil {
		return Header{}, fmt.Errorf("snap: %w", err)
	}
	return h, nil
}

// chunks reads the chunks of a stream after its header and calls sink for each, which
// must not keep the slice. It returns the checksum of all data.
func chunks(ctx context.Context, h Header, r io.Reader, sink func(p []byte, off int64) error) (uint32, error) {
	buf := make([]byte, chunkHeader+chunkBytes)
	var crc uint32
	for off := int64(0); ; {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		head := buf[:chunkHeader]
		if _, err := io.ReadFull(r, head); err != nil {
			return 0, fmt.Errorf("the stream broke off after %d of %d bytes: %w", off, h.Size, noEOF(err))
		}
		n, want := int(binary.LittleEndian.Uint32(head[0:])), binary.LittleEndian.Uint32(head[4:])
		if n > maxChunk || int64(n) > h.Size-off {
			return 0, fmt.Errorf("%w: a chunk of %d bytes after %d of %d bytes", ErrDamaged, n, off, h.Size)
		}
		if n > len(buf) {
			buf = make([]byte, n)
		}
		data := buf[:n]
		if _, err := io.ReadFull(r, data); err != nil {
			return 0, fmt.Errorf("the stream broke off after %d of %d bytes: %w", off, h.Size, noEOF(err))
		}
		if crc = crc32.Update(crc, castagnoli, data); crc != want {
			return 0, fmt.Errorf("%w: expected checksum %08x after %d bytes, found %08x", ErrDamaged, want, off+int64(n), crc)
		}
		if n == 0 {
			if off != h.Size {
				return 0, fmt.Errorf("%w: expected %d bytes, the stream ended after %d", ErrDamaged, h.Size, off)
			}
			return crc, nil
		}
		if err := sink(data, off); err != nil {
			return 0, err
		}
		off += int64(n)
	}
}

// noEOF returns io.ErrUnexpectedEOF instead of io.EOF, for a stream that ends too early.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

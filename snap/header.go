package snap

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/coordd/coordd/wal"
)

// ErrDamaged means that a snapshot or its description has a wrong checksum, length or position.
var ErrDamaged = errors.New("snapshot is damaged")

// Header is the beginning of the description of a snapshot.
type Header struct {
	Position wal.Position
	Size     int64 // bytes of the snapshot file
}

const (
	magic       = "coorddSN"
	version     = 1
	headerBytes = 40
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
		Position: wal.Position{Index: binary.LittleEndian.Uint64(b[12:]), Term: binary.LittleEndian.Uint64(b[20:])},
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

// noEOF returns io.ErrUnexpectedEOF instead of io.EOF, for data that end too early.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

package outcome

import (
	"encoding/binary"
	"hash/crc32"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum returns a checksum of the contents of the table, which is never 0. It does not depend on when the table was
// opened or written, so members have the same one after the same entry. It takes constant time.
//
// Members of different releases compare it. So a change of its definition needs a new backend.WindowVersion.
func (t *Table) Sum() uint32 {
	head := append(t.scratch[:0], headRow)
	head = binary.BigEndian.AppendUint64(head, t.horizon)
	head = binary.BigEndian.AppendUint64(head, t.epoch.Load())
	return max(1, t.sum+t.checksum(head))
}

func (t *Table) slotSum(s *slot) uint32 {
	data := append(t.scratch[:0], slotRow)
	data = binary.BigEndian.AppendUint64(data, s.id.client)
	data = binary.BigEndian.AppendUint64(data, s.id.slot)
	return t.checksum(s.appendTo(data))
}

func (t *Table) keySum(k *key) uint32 {
	return t.checksum(appendTail(append(append(t.scratch[:0], k.row()...), k.request[:]...), k.user, k.outcome))
}

// checksum returns the checksum of data, and keeps its memory for the next one.
func (t *Table) checksum(data []byte) uint32 {
	t.scratch = data
	return crc32.Checksum(data, castagnoli)
}

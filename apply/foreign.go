package apply

import (
	"github.com/planetscale/vtprotobuf/protohelpers"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/fieldnum"
)

// A member of an earlier release proposes the fields of a put that it does not know, and ignores them when it applies
// the entry. One of them may have the number of ttl_seconds, but another type. This release cannot decode such a put,
// but must apply it like that member. So it gives the field a number that is reserved.
const (
	fieldTTL     = 100
	fieldIgnored = 111 // differs from fieldTTL only in the first byte of a tag
)

// path has the fields of a message that lead to puts. It is nil for a put.
type path map[protowire.Number]path

var pathToPuts = func() path {
	txn := path{}
	op := path{fieldnum.RequestOpRequestPut: nil, fieldnum.RequestOpRequestTxn: txn}
	txn[fieldnum.TxnRequestSuccess], txn[fieldnum.TxnRequestFailure] = op, op
	return path{fieldnum.InternalRaftRequestPut: nil, fieldnum.InternalRaftRequestTxn: txn}
}()

// renumber changes the numbers of such fields in a message, and reports whether there were any. It reads tags and
// skips fields as the generated decoder does, which accepts more than protowire.
func (p path) renumber(message []byte) (changed bool) {
	for len(message) > 0 {
		n, err := protohelpers.Skip(message)
		if err != nil || n > len(message) {
			return changed
		}
		field := message[:n]
		message = message[n:]
		var tag uint64
		size := 0
		for more := true; more; size++ {
			tag |= uint64(field[size]&0x7f) << (7 * size)
			more = field[size] >= 0x80
		}
		number := protowire.Number(tag >> 3)
		typ := protowire.Type(tag & 7)
		if inner, ok := p[number]; ok && typ == protowire.BytesType {
			content, _ := protowire.ConsumeBytes(field[size:])
			changed = inner.renumber(content) || changed
		} else if p == nil && number == fieldTTL && typ != protowire.VarintType {
			field[0] += (fieldIgnored - fieldTTL) << 3
			changed = true
		}
	}
	return changed
}

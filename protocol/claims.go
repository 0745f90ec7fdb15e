package protocol

import (
	"bytes"
	"strconv"
)

// LeasingRevoke is the value of a leasing key whose holder has been asked to give it up.
const LeasingRevoke = "REVOKE"

// IsOwnerKey reports whether a key has the form of one in the queue of a lock or an election: it ends with a slash and
// the id of its lease in hexadecimal. Unlike [LockName], it accepts leading zeros, as the command lease grant prints
// them for scripts.
func IsOwnerKey(key []byte, lease int64) bool {
	var hex [17]byte
	name, ok := bytes.CutSuffix(key, strconv.AppendInt(hex[:0], lease, 16))
	return ok && lease != 0 && bytes.HasSuffix(bytes.TrimRight(name, "0"), []byte("/"))
}

// MayBeClaim reports whether the existence of a key may give the owner of its lease an exclusive right. That is so for
// owner keys, and for the claims of jobs, shards and leasing keys, which have no data in their values.
func MayBeClaim(key, value []byte, lease int64) bool {
	return IsOwnerKey(key, lease) || lease != 0 && (len(value) == 0 || string(value) == LeasingRevoke)
}

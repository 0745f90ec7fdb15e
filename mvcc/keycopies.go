package mvcc

import (
	"bytes"
	"hash/maphash"
)

const (
	// keyChunk is the number of bytes that are allocated at a time for copies of keys.
	keyChunk = 256 << 10
	// shortKey is the length up to which a key may be copied more than once. A map of all keys would cost
	// more time and memory than these copies.
	shortKey = 128
	// recentKeys is the number of short keys that are remembered.
	recentKeys = 1 << 16
)

var keySeed = maphash.MakeSeed()

// keyCopies copies the keys of rows. The versions of a key share a copy. The zero value is ready to use.
type keyCopies struct {
	chunk  []byte
	long   map[uint64][]byte // by hash
	recent []recentKey       // by hash; nil until the first chunk is full
}

// recentKey has the hash of its key, so that a miss need not read the key.
type recentKey struct {
	hash uint64
	key  []byte
}

// of returns a copy of key, which nobody may change.
func (c *keyCopies) of(key []byte) []byte {
	hash := maphash.Bytes(keySeed, key)
	if len(key) > shortKey {
		if c.long == nil {
			c.long = map[uint64][]byte{}
		}
		known := c.long[hash]
		if !bytes.Equal(known, key) {
			known = c.add(key)
			c.long[hash] = known
		}
		return known
	}
	if c.recent == nil {
		return c.add(key)
	}
	r := &c.recent[hash%recentKeys]
	if r.hash != hash || !bytes.Equal(r.key, key) {
		*r = recentKey{hash, c.add(key)}
	}
	return r.key
}

// add returns a new copy of key. Copies lie side by side, which makes their later use faster.
func (c *keyCopies) add(key []byte) []byte {
	if cap(c.chunk)-len(c.chunk) < len(key) {
		if c.chunk != nil && c.recent == nil {
			c.recent = make([]recentKey, recentKeys)
		}
		c.chunk = make([]byte, 0, max(keyChunk, len(key)))
	}
	c.chunk = append(c.chunk, key...)
	return c.chunk[len(c.chunk)-len(key):]
}

package index

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"slices"
)

// An encoded index has the entries in the order of keys, and a final 0. All numbers are varints.
//
//	entry    number of changes, bytes shared with the previous key, number of other bytes, these bytes,
//	         the changes (oldest first), and if the last one is a put: main − create, version, lease
//	change   main − the main of the previous change of the key, 2 × sub + 1 for a deletion

var errEncoding = errors.New("the index is not valid")

// Encode writes the entries of s to w, and returns the number of their changes.
func (s Snapshot) Encode(w io.Writer) (changes int64, err error) {
	enc := encoder{w: w}
	var entries []Entry
	var keys []byte
	for it := s.seek(nil, walkAll, 0); it.leaf != nil && enc.err == nil; it.nextLeaf() {
		// Entries and keys are scattered in memory. In these short loops, the processor fetches many at once.
		entries, keys = entries[:0], keys[:0]
		for _, e := range it.leaf.entries {
			entries = append(entries, *e)
		}
		for i := range entries {
			keys = append(keys, entries[i].key...)
		}
		for i, at := 0, 0; i < len(entries); i++ {
			e := &entries[i]
			enc.entry(e, keys[at:][:len(e.key)])
			at += len(e.key)
			changes += int64(e.changes())
		}
	}
	enc.number(0)
	enc.flush()
	return changes, enc.err
}

// encoder writes an encoded index. After an error, it writes nothing.
type encoder struct {
	w      io.Writer
	buf    []byte
	err    error
	before string // the previous key
}

func (c *encoder) flush() {
	if c.err == nil {
		_, c.err = c.w.Write(c.buf)
	}
	c.buf = c.buf[:0]
}

// number writes a varint.
func (c *encoder) number(n uint64) { c.buf = binary.AppendUvarint(c.buf, n) }

// entry writes e. key is a copy of its key.
func (c *encoder) entry(e *Entry, key []byte) {
	const flushAt = 16 << 10
	shared := 0
	for shared < min(len(c.before), len(key)) && c.before[shared] == key[shared] {
		shared++
	}
	c.before = e.key
	c.number(uint64(e.changes()))
	c.number(uint64(shared))
	c.number(uint64(len(key) - shared))
	c.buf = append(c.buf, key[shared:]...)
	main := int64(0)
	for i := range e.changes() {
		next := e.last
		if i < len(e.older) {
			next = e.older[i]
		}
		c.number(uint64(next.main - main))
		c.number(uint64(uint32(next.sub))<<1 | uint64(one(next.dead)))
		if main = next.main; len(c.buf) >= flushAt {
			c.flush()
		}
	}
	if e.Live() {
		c.number(uint64(main - e.create))
		c.number(uint64(e.version))
		c.number(uint64(e.lease))
	}
}

// Decode reads what Encode has written, and returns the tree and the number of its changes. No
// change may be after main revision last. Decode allocates memory only for bytes that it has read.
func Decode(r *bufio.Reader, last int64) (t *Tree, changes int64, err error) {
	d := decoder{r: r, last: last}
	for n := d.number(); n > 0 && d.err == nil; n = d.number() {
		d.entry(n, changes == 0)
		changes += int64(n)
	}
	if d.err != nil {
		return nil, 0, d.err
	}
	_, _ = r.Discard(d.at) // they are in the buffer
	return Build(&d.build), changes, nil
}

// decoder reads an encoded index. After an error, all numbers are 0.
type decoder struct {
	r       *bufio.Reader
	window  []byte // the buffered bytes of r
	at      int    // number of them that have been read
	last    int64
	err     error
	build   Builder
	before  string // the previous key
	key     []byte
	changes []change
}

// fill moves the window to the bytes that have not been read.
func (d *decoder) fill() {
	_, _ = d.r.Discard(d.at) // they are in the buffer
	var err error
	d.at = 0
	if d.window, err = d.r.Peek(d.r.Size()); err != io.EOF && d.err == nil {
		d.err = err
	}
}

// number reads a varint.
func (d *decoder) number() uint64 {
	if len(d.window)-d.at < binary.MaxVarintLen64 {
		d.fill()
	}
	n, size := binary.Uvarint(d.window[d.at:])
	if d.require(size > 0); d.err != nil {
		return 0
	}
	d.at += size
	return n
}

// require sets the error unless ok is true.
func (d *decoder) require(ok bool) {
	if !ok && d.err == nil {
		d.err = errEncoding
	}
}

// entry reads an entry with n changes, and adds it to the tree.
func (d *decoder) entry(n uint64, first bool) {
	d.readKey()
	d.require(first || string(d.key) > d.before)
	d.changes = d.changes[:0]
	for main := int64(0); n > 0 && d.err == nil; n-- {
		step, sub := d.number(), d.number()
		d.require(d.last >= main && step <= uint64(d.last-main) && sub>>33 == 0)
		main += int64(step)
		d.changes = append(d.changes, change{main: main, sub: int32(sub >> 1), dead: sub&1 == 1})
	}
	if d.err != nil {
		return
	}
	older := d.changes[:len(d.changes)-1]
	e := &Entry{key: d.build.intern(d.key), last: d.changes[len(older)]}
	if len(older) > 0 {
		e.older = slices.Clone(older)
	}
	if e.Live() {
		e.create = e.last.main - int64(d.number())
		e.version = int64(d.number())
		e.lease = int64(d.number())
	}
	d.before = e.key
	d.build.push(e)
}

// readKey replaces d.key by the next key.
func (d *decoder) readKey() {
	shared, rest := d.number(), d.number()
	if d.require(shared <= uint64(len(d.key))); d.err != nil {
		return
	}
	d.key = d.key[:shared]
	for rest > 0 && d.err == nil {
		if d.at == len(d.window) {
			d.fill()
		}
		n := int(min(rest, uint64(len(d.window)-d.at)))
		d.require(n > 0)
		d.key = append(d.key, d.window[d.at:][:n]...)
		d.at, rest = d.at+n, rest-uint64(n)
	}
}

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
	const flushAt = 16 << 10
	var buf []byte
	before := ""
	it := s.seek(nil, walkAll, 0)
	for e := it.next(); e != nil; e = it.next() {
		shared := 0
		for shared < min(len(before), len(e.key)) && before[shared] == e.key[shared] {
			shared++
		}
		before = e.key
		changes += int64(e.changes())
		buf = binary.AppendUvarint(buf, uint64(e.changes()))
		buf = binary.AppendUvarint(buf, uint64(shared))
		buf = binary.AppendUvarint(buf, uint64(len(e.key)-shared))
		buf = append(buf, e.key[shared:]...)
		main := int64(0)
		for i := range e.changes() {
			c := e.last
			if i < len(e.older) {
				c = e.older[i]
			}
			buf = binary.AppendUvarint(buf, uint64(c.main-main))
			buf = binary.AppendUvarint(buf, uint64(uint32(c.sub))<<1|uint64(one(c.dead)))
			if main = c.main; len(buf) >= flushAt {
				if _, err := w.Write(buf); err != nil {
					return 0, err
				}
				buf = buf[:0]
			}
		}
		if e.Live() {
			buf = binary.AppendUvarint(buf, uint64(main-e.create))
			buf = binary.AppendUvarint(buf, uint64(e.version))
			buf = binary.AppendUvarint(buf, uint64(e.lease))
		}
	}
	_, err = w.Write(append(buf, 0))
	return changes, err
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
	return Build(&d.build), changes, nil
}

// decoder reads an encoded index. After an error, all numbers are 0.
type decoder struct {
	r       *bufio.Reader
	last    int64
	err     error
	build   Builder
	before  string // the previous key
	key     []byte
	changes []change
}

func (d *decoder) number() (n uint64) {
	if d.err == nil {
		n, d.err = binary.ReadUvarint(d.r)
	}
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
		var part []byte
		part, d.err = d.r.Peek(int(min(rest, uint64(d.r.Size()))))
		d.key = append(d.key, part...)
		_, _ = d.r.Discard(len(part)) // they are in the buffer
		rest -= uint64(len(part))
	}
}

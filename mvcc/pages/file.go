package pages

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unsafe"

	"go.etcd.io/bbolt"
)

// ErrDamaged is wrapped by each error about the contents of a file.
var ErrDamaged = errors.New("damaged, or not a data file")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// maxRead is the largest page, with its overflow, that is read without a memory map.
const maxRead = 256 << 20

// File is a bbolt file as of one commit.
type File struct {
	End uint64 // the first page after all that are in use

	data []byte // the mapped file, or nil
	// from reads the file without the memory map.
	from     io.ReaderAt
	pageSize uint64
	root     uint64 // page of the root bucket
	meta     meta   // nil for a transaction, unless [Sweep.SetHead] was called
}

// Open returns the last commit of a file of size bytes. data is its memory map, or nil.
func Open(from io.ReaderAt, size int64, data []byte) (File, error) {
	f := File{from: from, data: data}
	err := TrapFaults(func() error { return f.readMeta(uint64(size)) })
	return f, err
}

// Map is like Open, but maps the file until unmap is called. On some systems, it returns [errors.ErrUnsupported].
func Map(from *os.File, size int64) (f File, unmap func(), err error) {
	data, unmap, err := mapFile(from, size)
	if err != nil {
		return File{}, nil, err
	}
	if f, err = Open(from, size, data); err != nil {
		unmap()
		return File{}, nil, err
	}
	return f, unmap, nil
}

// OfTx returns the commit with which tx has begun. It is valid until tx ends. from is the file of tx. OfTx needs
// a fault trap.
func OfTx(tx *bbolt.Tx, from io.ReaderAt) File {
	size, root := uint64(tx.DB().Info().PageSize), uint64(tx.Cursor().Bucket().Root())
	return File{
		End:      uint64(tx.Size()) / size,
		data:     mapOf(tx.DB(), tx.Size()),
		from:     from,
		pageSize: size,
		root:     root,
	}
}

// mapOf returns the first bytes of bbolt's memory map. It needs a fault trap, because Info reads the first byte.
func mapOf(db *bbolt.DB, size int64) []byte {
	address := db.Info().Data
	return unsafe.Slice(*(**byte)(unsafe.Pointer(&address)), size)
}

// EmptyMap takes the first size bytes out of bbolt's memory map, so that closing db does not stall the process.
func EmptyMap(db *bbolt.DB, size int64) {
	_ = TrapFaults(func() error { adviseDone(mapOf(db, size)); return nil }) // bbolt has no map after a failure to move it
}

// DeclaredSize returns the size of the pages in use, by the meta page in head that declares more. ok reports whether
// head begins like a bbolt file. Nothing is verified, so the factors are limited.
func DeclaredSize(head []byte) (size int64, ok bool) {
	ok = len(head) > pageHeader && page(head).id() == 0 && page(head).meta().hasMagic()
	if !ok || len(head) < pageHeader+metaSize {
		return 0, ok
	}
	pageSize, end := min(page(head).meta().pageSize(), 64<<10), page(head).meta().end()
	if uint64(len(head)) >= pageSize+pageHeader+metaSize {
		end = max(end, page(head[pageSize:]).meta().end())
	}
	return int64(min(end, 1<<44) * pageSize), true
}

// New reports whether bbolt has only initialized a file from Open or Map, and has made no commit.
func (f *File) New() bool { return f.meta.txid() <= 1 }

// HasFreelist reports whether a file from Open or Map contains a freelist.
func (f *File) HasFreelist() bool { return f.meta != nil && f.meta.freelist() != noFreelist }

// readMeta finds the newer valid meta page, as bbolt does. The first one has the page size. If it is not valid, the
// second one is searched at all sizes.
func (f *File) readMeta(size uint64) error {
	if size < First*minPageSize {
		return damaged("only %d bytes long", size)
	}
	err := f.tryMeta(0, size)
	if f.meta != nil {
		err = f.tryMeta(f.meta.pageSize(), size)
	}
	for at := uint64(minPageSize); err == nil && f.meta == nil && at <= maxPageSize; at *= 2 {
		err = f.tryMeta(at, size)
	}
	switch {
	case err != nil:
		return err
	case f.meta == nil:
		return damaged("it has no valid meta page")
	case f.pageSize < minPageSize || f.pageSize > maxPageSize || f.pageSize&(f.pageSize-1) != 0:
		return damaged("its page size is %d", f.pageSize)
	case f.End > size/f.pageSize:
		return f.cutOff(size)
	case f.End < 4:
		return damaged("only %d pages are in use", f.End)
	}
	return nil
}

func (f *File) cutOff(size uint64) error {
	return damaged("it has been cut off: %d pages of %d bytes are in use, %d are there", f.End, f.pageSize, size/f.pageSize)
}

// tryMeta uses the meta page at an offset if it is valid, and newer than f.meta.
func (f *File) tryMeta(at, size uint64) error {
	if at+pageHeader+metaSize > size {
		return nil
	}
	p, err := f.read(at, pageHeader+metaSize)
	if err != nil {
		return err
	}
	if m := p.meta(); m.valid() && (f.meta == nil || m.txid() > f.meta.txid()) {
		f.meta = bytes.Clone(m)
		f.pageSize = m.pageSize()
		f.End = m.end()
		f.root = m.root()
	}
	return nil
}

// read returns n bytes at an offset. A disk that cannot read is damaged, as after a fault in the memory map.
func (f *File) read(at, n uint64) (page, error) {
	if f.data != nil {
		return f.data[at:][:n:n], nil
	}
	if n > maxRead {
		return nil, damaged("it has a page of %d bytes", n)
	}
	p := make(page, n)
	if _, err := f.from.ReadAt(p, int64(at)); err != nil {
		return nil, damaged("cannot be read: %v", err)
	}
	return p, nil
}

// page returns page id with its overflow, after a check of its header. p is nil, or contains the file from that page
// on, as far as it has been read.
func (f *File) page(id uint64, p page) (_ page, err error) {
	if !f.contains(id) {
		return nil, damaged("page %d is out of bounds", id)
	}
	if p == nil {
		if p, err = f.read(id*f.pageSize, f.pageSize); err != nil {
			return nil, err
		}
	}
	size := p.span() * f.pageSize
	switch {
	case p.id() != id:
		return nil, damaged("page %d says it is page %d", id, p.id())
	case id+p.span() > f.End:
		return nil, damaged("page %d goes on to page %d, out of bounds", id, id+p.span()-1)
	case size > uint64(len(p)):
		return f.read(id*f.pageSize, size)
	}
	return p[:size], nil
}

// contains reports whether id is the number of a page after the meta pages.
func (f *File) contains(id uint64) bool { return id >= First && id < f.End }

// peek returns page id of a mapped file, without its overflow and without a check.
func (f *File) peek(id uint64) page { return f.data[id*f.pageSize:][:f.pageSize] }

// blocks returns the number of blocks of page id of a mapped file, as far as they are in the file.
func (f *File) blocks(id uint64) uint64 {
	return max(min(f.peek(id).span(), f.End-id)*f.pageSize/block, 1)
}

package damage

import (
	"bytes"
	"encoding/binary"
	"fmt"
)

// This file finds the bytes of a file that are in use. It shares no code with the product.

const sector = 512

// span is a range of bytes that are in use.
type span struct {
	part     string
	from, to int
	row      *element // set if the bytes belong to a row
}

// element is a key of a bucket of the data file, with its value.
type element struct{ key, value []byte }

// revision returns the main revision of a row.
func (e *element) revision() int64 { return int64(binary.BigEndian.Uint64(e.key)) }

// boltFile is the newest transaction of a bbolt file.
type boltFile struct {
	data     []byte
	pageSize int
	spans    []span
	buckets  map[string][]*element
}

func (f *boltFile) u16(at int) int { return int(binary.NativeEndian.Uint16(f.data[at:])) }
func (f *boltFile) u32(at int) int { return int(binary.NativeEndian.Uint32(f.data[at:])) }
func (f *boltFile) u64(at int) int { return int(binary.NativeEndian.Uint64(f.data[at:])) }

func (f *boltFile) add(part string, from, size int, row *element) {
	if size > 0 {
		f.spans = append(f.spans, span{part, from, from + size, row})
	}
}

// Sizes in bbolt's layout.
const pageHeader, elementSize, bucketHeader, metaSize = 16, 16, 16, 64

func readBolt(data []byte) (f *boltFile, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("malformed data file: %v", p)
		}
	}()
	f = &boltFile{data: data[:len(data):len(data)], buckets: map[string][]*element{}}
	f.pageSize = f.u32(pageHeader + 8)
	meta := pageHeader
	if other := f.pageSize + pageHeader; f.u64(other+48) > f.u64(meta+48) {
		meta = other
	}
	f.add("meta page", 0, pageHeader+metaSize, nil)
	f.add("meta page", f.pageSize, pageHeader+metaSize, nil)
	if list := f.u64(meta + 32); list > 0 {
		f.add("freelist", list*f.pageSize, pageHeader+8*f.u16(list*f.pageSize+10), nil)
	}
	f.walk(f.u64(meta+16)*f.pageSize, "", 0)
	return f, nil
}

// walk visits the page at an offset, and all below it. The root bucket has no name.
func (f *boltFile) walk(page int, bucket string, depth int) {
	const branch, leaf = 1, 2
	kind, count := f.u16(page+8), f.u16(page+10)
	if kind != branch && kind != leaf || depth > 16 {
		panic(fmt.Sprintf("page at %d has kind %d and depth %d", page, kind, depth))
	}
	header, keys, values := "table", "table", "table"
	switch bucket {
	case "":
		header, keys, values = "list of buckets", "list of buckets", "list of buckets"
	case "key":
		header, keys, values = "leaf header", "row key", "value"
	case "meta":
		header, keys, values = "bucket meta", "bucket meta", "bucket meta"
	}
	if kind == branch {
		header = "branch"
	}
	f.add(header, page, pageHeader, nil)
	for i := range count {
		at := page + pageHeader + i*elementSize
		if kind == branch {
			f.add(header, at, elementSize, nil)
			f.add(header, at+f.u32(at), f.u32(at+4), nil)
			f.walk(f.u64(at+8)*f.pageSize, bucket, depth+1)
			continue
		}
		key := at + f.u32(at+4)
		value := key + f.u32(at+8)
		e := &element{f.data[key:value], f.data[value : value+f.u32(at+12)]}
		f.buckets[bucket] = append(f.buckets[bucket], e)
		var row *element
		if bucket == "key" {
			row = e
		}
		f.add(header, at, elementSize, row)
		f.add(keys, key, len(e.key), row)
		if bucket != "" {
			f.add(values, value, len(e.value), row)
			continue
		}
		f.add(values, value, bucketHeader, nil)
		if root := f.u64(value); root != 0 {
			f.walk(root*f.pageSize, string(e.key), depth+1)
		} else {
			f.walk(value+bucketHeader, string(e.key), depth+1)
		}
	}
}

// readSegment returns the bytes in use of a segment of the WAL, and the offset from which no record
// proves that they were durable. wal/README.md has the format.
func readSegment(data []byte) (spans []span, unproven int) {
	const mark, recordHeader = 0xD7, 24
	end := len(bytes.TrimRight(data, "\x00"))
	if end < sector {
		return nil, 0
	}
	spans = []span{{part: "segment header", to: 108}}
	for at := sector; at+recordHeader <= end; at += 8 {
		// Values are text, so they never look like a header.
		h := data[at : at+recordHeader]
		if at%sector+recordHeader <= sector && h[0] == mark && h[1] < 4 && h[2]|h[3]|h[20]|h[21]|h[22] == 0 && h[23] == mark {
			spans = append(spans, span{part: "record header", from: at, to: at + recordHeader})
			unproven = 8 * int(binary.LittleEndian.Uint32(h[8:]))
		}
	}
	if end > sector {
		spans = append(spans, span{part: "records", from: sector, to: end},
			span{part: "last records", from: max(sector, end-sector), to: end})
	}
	return spans, unproven
}

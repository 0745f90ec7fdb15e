package dump

import (
	"cmp"
	"encoding/gob"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/coordd/coordd/admin/revert"
	"github.com/coordd/coordd/api/kvpb"
)

const (
	runBytes   = 8 << 20 // memory for the entries of a run
	entryBytes = 64      // of an entry, beside its key
)

// entry is a key, and the place of its value in the spool. The fields are exported for package gob.
type entry struct {
	Key                string
	Line, Offset, Size int64
}

func (e entry) compare(other entry) int {
	return cmp.Or(strings.Compare(e.Key, other.Key), cmp.Compare(e.Line, other.Line))
}

// sorter sorts more keys and values than fit into memory.
type sorter struct {
	spool revert.Spool
	runs  []struct{ offset, size int64 }
	// next collects the entries of the next run.
	next        []entry
	nextBytes   int
	first, last string // keys, after finish
}

func (s *sorter) add(key string, value []byte, line int64) error {
	s.next = append(s.next, entry{key, line, s.spool.Size(), int64(len(value))})
	s.nextBytes += entryBytes + len(key)
	if _, err := s.spool.Write(value); err != nil || s.nextBytes < runBytes {
		return err
	}
	return s.writeRun()
}

func (s *sorter) writeRun() error {
	slices.SortFunc(s.next, entry.compare)
	offset, to := s.spool.Size(), gob.NewEncoder(&s.spool)
	for i := range s.next {
		if err := to.Encode(&s.next[i]); err != nil {
			return err
		}
	}
	s.runs = append(s.runs, struct{ offset, size int64 }{offset, s.spool.Size() - offset})
	s.next = nil
	s.nextBytes = 0
	return nil
}

// finish ends the input. It returns an error if a key was added twice, and calls name for the key to show.
func (s *sorter) finish(name func(key string) string) error {
	if err := s.writeRun(); err != nil {
		return err
	}
	var line int64
	for e, err := range s.entries {
		if err != nil {
			return err
		} else if e.Key == s.last {
			return atLine(e.Line,
				fmt.Errorf("the key %.100q is also in line %d: remove one of them", name(e.Key), line))
		}
		s.first = cmp.Or(s.first, e.Key)
		s.last = e.Key
		line = e.Line
	}
	return nil
}

// entries merges the runs. It ends after the first error.
func (s *sorter) entries(yield func(entry, error) bool) {
	type head struct {
		entry // empty before the first one of the run
		rest  *gob.Decoder
	}
	var heads []head // the smallest is last
	for _, r := range s.runs {
		heads = append(heads, head{rest: gob.NewDecoder(io.NewSectionReader(&s.spool, r.offset, r.size))})
	}
	for len(heads) > 0 {
		h := heads[len(heads)-1]
		if heads = heads[:len(heads)-1]; h.Key != "" && !yield(h.entry, nil) {
			return
		}
		var e entry
		if err := h.rest.Decode(&e); err == nil {
			i, _ := slices.BinarySearchFunc(heads, e, func(h head, e entry) int { return e.compare(h.entry) })
			heads = slices.Insert(heads, i, head{e, h.rest})
		} else if err != io.EOF {
			yield(e, err)
			return
		}
	}
}

// pairs yields the keys in their order, with their values.
func (s *sorter) pairs(yield func(*kvpb.KeyValue, error) bool) {
	for e, err := range s.entries {
		kv := &kvpb.KeyValue{Key: []byte(e.Key), Value: make([]byte, e.Size)}
		if err == nil {
			_, err = s.spool.ReadAt(kv.Value, e.Offset)
		}
		if !yield(kv, err) {
			return
		}
	}
}

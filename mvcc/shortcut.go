package mvcc

import (
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/mvcc/index"
)

// readNeeded visits the keys of [from, to) that o.Needs selects, and maybe others.
func (r *reader) readNeeded(from, to []byte, o RangeOptions, visit func(row []byte) error) (RangeResult, error) {
	res := RangeResult{Rev: r.rev, Count: r.count(from, to)}
	found, ok := r.index.Search(from, to, r.at, o.Needs)
	if !ok {
		_, err := r.scan(from, to, o, visit)
		return res, err
	}
	var buf []byte
	for _, e := range found {
		rev, _ := e.At(r.at)
		row, err := r.row(e, rev, &o, &buf)
		if err == nil {
			err = visit(row)
		}
		if err != nil {
			return res, err
		}
	}
	return res, nil
}

// skipValues moves an iterator past keys whose value the reader does not need.
func (r *reader) skipValues(it *index.Iter, to []byte, except func(value []byte) bool) {
	it.SkipValues(r.index, to, r.at, func(e *index.Entry) ([]byte, bool) {
		// A row that cannot be read is not skipped, so the scan reports the error.
		row, err := r.stored(e, e.Rev())
		var kv kvpb.KeyValue
		ok := err == nil && kv.UnmarshalVTUnsafe(row) == nil
		return kv.Value, ok
	}, except)
}

package backend

import "slices"

// Fetch has the system read the leaves of some rows, many at a time, and waits only for their first blocks. A reader
// would wait for each block in turn. Of a very large leaf it requests only the keys. Fetch is advice: it ignores
// rows that are not in the file, and leaves damage to the reader.
func (v *View) Fetch(rows []Revision) {
	if v.Closed() {
		return
	}
	c, f := txPages(v.file.db, v.file.tx), finder{root: uint64(v.file.rows.Root())}
	_ = guard(func() (err error) {
		if f.root == 0 { // the bucket has no page of its own
			return nil
		}
		if f.height, err = c.height(f.root); err != nil || f.height == 0 {
			return err
		}
		for some := range slices.Chunk(rows, leafBatch) {
			var ids []uint64
			for _, row := range some {
				key := EncodeRowKey(RowID{Revision: row})
				if t, i, err := f.find(&c, key.Bytes()); err == nil && t.child(i).id < c.unused {
					ids = append(ids, t.child(i).id)
				}
			}
			c.fetchHeaders(ids)
			r := readAhead{data: c.data}
			for _, id := range ids {
				if blocks := c.blocksOf(id); blocks <= maxAdvice {
					c.request(&r, id, 1, blocks)
				} else {
					r.keys(id*c.pageSize, c.pageSize)
				}
			}
			r.fetch()
		}
		return nil
	})
}

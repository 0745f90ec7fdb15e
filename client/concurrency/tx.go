package concurrency

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
)

// Pair is a key and its value.
type Pair struct{ Key, Value string }

// value is the value of a key when it was read. The zero value means that the key did not exist.
type value struct {
	text string
	mod  int64 // mod revision; 0 if the key did not exist
}

// valueOf returns the value in the response to a read of one key.
func valueOf(kvs []*kvpb.KeyValue) value {
	if len(kvs) == 0 {
		return value{}
	}
	return value{string(kvs[0].Value), kvs[0].ModRevision}
}

// span is a range that the function has read.
type span struct {
	key  string
	keys client.KeysOption
	rev  int64
}

// write is a write of the function to a key.
type write struct {
	op     client.Op
	text   string
	exists bool
}

// Tx is one run of the function of Transact. Only that function may use it, and only until it
// returns.
type Tx struct {
	ctx   context.Context
	c     *client.Client
	level Isolation
	// known are the prefetched keys, or nil. A key belongs to the transaction once the function
	// reads it.
	known *fetched

	// rev is the revision of all reads at an isolation level with a snapshot, or 0 before the
	// first.
	rev     int64
	reads   map[string]value
	spans   []span
	order   []string // written keys, in the order of their first writes
	written map[string]write

	refetched *fetched // keys that a failed commit has read
}

func newTx(ctx context.Context, c *client.Client, level Isolation, known *fetched) *Tx {
	tx := &Tx{
		ctx:     ctx,
		c:       c,
		level:   level,
		known:   known,
		reads:   map[string]value{},
		written: map[string]write{},
	}
	if known != nil && level.snapshot() {
		tx.rev = known.rev
	}
	return tx
}

// Get returns the value of a key, or an empty string if the key does not exist.
func (tx *Tx) Get(key string) string {
	v, _ := tx.Lookup(key)
	return v
}

// Lookup returns the value of a key and reports whether the key exists. It sees the writes of the
// function.
func (tx *Tx) Lookup(key string) (value string, exists bool) {
	if w, ok := tx.written[key]; ok {
		return w.text, w.exists
	}
	v := tx.read(key)
	return v.text, v.mod > 0
}

// Rev returns the mod revision of a key, or 0 if the key does not exist. It does not see the writes
// of the function.
func (tx *Tx) Rev(key string) int64 { return tx.read(key).mod }

// Put writes a key.
func (tx *Tx) Put(key, value string, opts ...client.PutOption) {
	tx.write(key, write{client.OpPut(key, value, opts...), value, true})
}

// Del deletes a key.
func (tx *Tx) Del(key string) { tx.write(key, write{op: client.OpDelete(key)}) }

// Range returns the pairs of a range in the order of their keys. The options are those of
// [client.Client.Get]. Range sees the writes of the function. Keys that others add to the range or
// delete from it are conflicts, too.
func (tx *Tx) Range(key string, keys client.KeysOption) []Pair {
	kvs, at := tx.get(key, keys)
	found := map[string]string{}
	for _, kv := range kvs {
		k := string(kv.Key)
		found[k] = string(kv.Value)
		if seen, ok := tx.reads[k]; ok && tx.level == RepeatableReads && seen.mod != kv.ModRevision {
			tx.fail(errConflict) // the key has changed since the first read, so the commit would fail
		}
		tx.reads[k] = valueOf([]*kvpb.KeyValue{kv})
	}
	tx.spans = append(tx.spans, span{key, keys, at})
	tx.overlay(key, keys, found)
	pairs := make([]Pair, 0, len(found))
	for _, k := range slices.Sorted(maps.Keys(found)) {
		pairs = append(pairs, Pair{k, found[k]})
	}
	return pairs
}

// overlay applies the writes of the function to the pairs that were found in a range.
func (tx *Tx) overlay(key string, keys client.KeysOption, found map[string]string) {
	r := client.OpGet(key, keys).Request().GetRequestRange()
	for k, w := range tx.written {
		open := bytes.Equal(r.RangeEnd, []byte{0})
		if k < string(r.Key) || !open && k >= string(r.RangeEnd) {
			continue
		}
		if w.exists {
			found[k] = w.text
		} else {
			delete(found, k)
		}
	}
}

// read returns the value of a key from the server, or the value of an earlier read.
func (tx *Tx) read(key string) value {
	if tx.level != ReadCommitted {
		if v, ok := tx.reads[key]; ok {
			return v
		}
		if tx.known != nil {
			if v, ok := tx.known.kvs[key]; ok {
				tx.reads[key] = v
				return v
			}
		}
	}
	kvs, _ := tx.get(key)
	v := valueOf(kvs)
	tx.reads[key] = v
	return v
}

// get returns pairs from the server, and the revision at which they were read. The first call chooses the snapshot.
func (tx *Tx) get(key string, opts ...client.GetOption) ([]*kvpb.KeyValue, int64) {
	if tx.level.snapshot() {
		opts = append(opts, client.WithRev(tx.rev))
	}
	r, err := tx.c.Get(tx.ctx, key, opts...)
	if err != nil {
		tx.fail(err)
	}
	if tx.rev == 0 && tx.level.snapshot() {
		tx.rev = r.Header.Revision
	}
	return r.Kvs, cmp.Or(tx.rev, r.Header.Revision)
}

// write records a write. The last write to a key counts.
func (tx *Tx) write(key string, w write) {
	if _, again := tx.written[key]; !again {
		tx.order = append(tx.order, key)
	}
	tx.written[key] = w
}

// readKeys returns the keys that the function has read, in order, but at most as many as one
// transaction can read.
func (tx *Tx) readKeys() []string {
	const most = 100 // below the limit of operations of servers
	keys := slices.Sorted(maps.Keys(tx.reads))
	return keys[:min(len(keys), most)]
}

// writes returns the operations of the commit.
func (tx *Tx) writes() []client.Op {
	ops := make([]client.Op, 0, len(tx.order))
	for _, k := range tx.order {
		ops = append(ops, tx.written[k].op)
	}
	return ops
}

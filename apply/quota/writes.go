package quota

import (
	"fmt"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/mvcc"
)

// demand is what the puts of one write add below a prefix.
type demand struct{ keys, bytes int64 }

// Empty reports whether there are no quotas, so that a write need not be looked at.
func (t *Table) Empty() bool { return len(t.quotas) == 0 }

// Ask notes a put of the write that txn is about to run. Call [Table.Decide] after the last one.
func (t *Table) Ask(txn *mvcc.Txn, put *rpcpb.PutRequest) {
	for i := range t.prefixes.of(put.Key) {
		q := t.quotas[i]
		value := len(put.Value)
		if q.asked == (demand{}) {
			t.asked = append(t.asked, q)
		}
		if put.IgnoreValue {
			row, _ := txn.Get(put.Key)
			value = mvcc.ValueBytes(row)
		}
		q.asked.bytes += size(put.Key, value)
		if q.maxKeys > 0 && !txn.Has(put.Key) {
			q.asked.keys++
		}
	}
}

// Decide returns an error unless the puts that were noted since its last call fit. The error wraps errs.ErrPrefixQuota.
func (t *Table) Decide() (err error) {
	for _, q := range t.asked {
		if err == nil {
			err = t.admit(q)
		}
		q.asked = demand{}
	}
	clear(t.asked)
	t.asked = t.asked[:0]
	return err
}

// admit returns an error unless the demand on a quota fits. Keys above a lowered limit can still be changed.
func (t *Table) admit(q *quota) error {
	var state, fix string
	switch used := q.base + q.written; {
	case q.maxBytes > 0 && q.asked.bytes > q.maxBytes:
		state = fmt.Sprintf("a limit of %d bytes, and the write alone has %d", q.maxBytes, q.asked.bytes)
		fix = "write less"
	case q.asked.keys > 0 && q.keys+q.asked.keys > q.maxKeys:
		state = fmt.Sprintf("%d of %d keys, and the write adds %d", q.keys, q.maxKeys, q.asked.keys)
		fix = "delete keys"
	case q.maxBytes > 0 && used+q.asked.bytes > q.maxBytes:
		state = fmt.Sprintf("%d of %d bytes with its history, and the write adds %d", used, q.maxBytes, q.asked.bytes)
		fix = "delete keys and wait for a compaction"
	default:
		return nil
	}
	t.mu.Lock()
	t.refused++
	t.mu.Unlock()
	return errs.PrefixQuota(fmt.Sprintf("%q has %s; %s, or let root raise the limit with coordd quota set",
		q.prefix, state, fix))
}

// Tight reports whether a quota of key may refuse a write that puts key, and that has at most the given
// number of puts and bytes.
func (t *Table) Tight(key []byte, puts, bytes int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.prefixes.of(key) {
		q := t.quotas[i]
		if q.maxBytes > 0 && q.base+q.written+bytes > q.maxBytes {
			return true
		}
		if q.maxKeys > 0 && q.keys+puts > q.maxKeys {
			if existing, _ := t.kv.KeyBytes(key, nil); existing == 0 {
				return true
			}
		}
	}
	return false
}

// Written counts the changes of a write.
func (t *Table) Written(events []mvcc.Event) {
	if t.Empty() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range events {
		e := &events[k]
		for i := range t.prefixes.of(e.Key) {
			q := t.quotas[i]
			q.written += size(e.Key, mvcc.ValueBytes(e.Row))
			if e.Tombstone {
				q.keys--
			} else if e.PrevRev == (mvcc.Revision{}) {
				q.keys++
			}
			t.changed = true
		}
		t.revision = e.Rev.Main
	}
}

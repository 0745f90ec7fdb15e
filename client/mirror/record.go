package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/protocol"
)

// progress is the progress record. Each transaction replaces it, and requires that it has not
// changed since the one before. So each transaction is applied at most once, and none after a newer
// one.
type progress struct {
	identity
	// Revision is the revision of the source up to which the copy is complete, or 0 if it is not.
	Revision int64 `json:"revision"`
	// Landmark is missing in temporary records, and in those up to 0.7.0.
	Landmark landmark `json:"landmark,omitzero"`
	// Shared means that the copy may have keys of other programs; it is the opposite of Mirror.ownsCopy. Temporary
	// records omit it.
	Shared bool `json:"shared,omitempty"`
	// Source and Copy are the prefixes.
	Source string `json:"source"`
	Copy   string `json:"copy"`
	// Run is the id of the Run that writes the copy, and Write the number of its transaction.
	Run   string `json:"run"`
	Write int64  `json:"write"`
}

// temporary is in the keys of temporary progress records and of probes, before an id of idLength bytes. Mirrors
// neither copy nor delete such keys.
const (
	temporary = "\x00mirror/"
	idLength  = 16
)

// isTemporary reports whether a key is a temporary one of any mirror, in any namespace.
func isTemporary(key string) bool {
	return strings.HasPrefix(key, temporary) || strings.HasSuffix(key[:max(len(key)-idLength, 0)], temporary)
}

// temporaryKey returns the key of the progress record of a mirror without Progress. It is short,
// because it counts for the size of transactions. It is outside of the copy if the user may write there.
func (r *run) temporaryKey(ctx context.Context) (string, error) {
	h := fnv.New64a()
	fmt.Fprintf(h, "%x %q %q", r.source.Cluster, r.m.source, *r.m.copy) // never fails
	key := fmt.Sprintf("%s%016x", temporary, h.Sum64())
	// The cluster checks the permissions of a transaction even if its compare fails.
	err := r.repeat(ctx, client.OpDelete(key), client.ModRevision(key).Equal(math.MaxInt64))
	if errors.Is(err, errs.ErrPermissionDenied) {
		return *r.m.copy + key, nil
	}
	return key, err
}

// skips reports whether a pair is the progress record of this mirror, a temporary key of any, or the key of a
// lock. copied is the key of its copy.
func (r *run) skips(kv *kvpb.KeyValue, copied string) bool {
	return copied == r.key || isTemporary(copied) || isTemporary(string(kv.Key)) || r.isOwnRecord(kv) || isLockKey(kv)
}

// checkSkipped is called for each skipped pair of the source. It fails if the progress record takes the place of a
// user's key. The record of another mirror, as in a chain of mirrors, is no loss.
func (r *run) checkSkipped(kv *kvpb.KeyValue) error {
	r.m.warnOfLock(kv)
	if deleted := kv.Version == 0; deleted || r.copied(kv.Key) != r.m.key {
		return nil
	}
	var n progress
	if json.Unmarshal(kv.Value, &n) == nil && n.Run != "" {
		return nil
	}
	return fmt.Errorf("mirror: the copy of %q would have the name of the progress key: use another progress key", kv.Key)
}

// isLockKey reports whether a pair belongs to the queue of a lock or an election. The event of a deletion has no lease,
// so it is applied, and removes a copy that an older mirror has made.
func isLockKey(kv *kvpb.KeyValue) bool { return protocol.IsOwnerKey(kv.Key, kv.Lease) }

// isOwnRecord reports whether a pair is the progress record of this mirror. If the source contains the record,
// copying it would change it again, without end. The name alone does not decide: a namespace changes the start of
// the name, and another cluster may have data there.
func (r *run) isOwnRecord(kv *kvpb.KeyValue) bool {
	if key := string(kv.Key); !strings.HasSuffix(key, r.key) && !strings.HasSuffix(r.key, key) {
		return false
	}
	var n progress
	if json.Unmarshal(kv.Value, &n) != nil {
		return false
	}
	return n.Run == r.id || n.Cluster == r.source.Cluster && n.Source == r.m.source && n.Copy == *r.m.copy
}

// resume replaces the progress record of an earlier run with one of this run. It returns the
// revision after which to follow, or 0 to compare.
func (r *run) resume(ctx context.Context) (int64, error) {
	if r.m.key == "" {
		var err error
		if r.key, err = r.temporaryKey(ctx); err != nil {
			return 0, r.recordError("write", err)
		}
	}
	for {
		rev, err := r.read(ctx)
		if err == nil && rev == 0 {
			err = r.checkExtra(ctx) // before the record changes
		}
		if err != nil {
			return 0, err
		}
		if !r.recorded && r.modRev == 0 {
			return rev, nil // there is no record to replace
		}
		r.recorded = true
		// An earlier run, or a request of it that arrives late, can change the record in between.
		if err = r.write(ctx, nil, rev); err == nil {
			return rev, nil
		} else if !errors.Is(err, ErrSuperseded) {
			return 0, r.recordError("write", err)
		}
	}
}

// read reads the progress record of an earlier run, and returns the revision that resume returns.
func (r *run) read(ctx context.Context) (int64, error) {
	found, err := r.m.to.Get(ctx, r.key)
	if err != nil {
		return 0, r.recordError("read", err)
	}
	r.modRev = 0
	if len(found.Kvs) > 0 {
		r.modRev = found.Kvs[0].ModRevision
	}
	if len(found.Kvs) > 0 && r.m.key != "" {
		var n progress
		if err := json.Unmarshal(found.Kvs[0].Value, &n); err != nil {
			return 0, fmt.Errorf("mirror: key %q is not a progress record; use another key or delete it: %w", r.key, err)
		}
		if n.Source != r.m.source || n.Copy != *r.m.copy {
			return 0, fmt.Errorf("mirror: key %q has the progress of a mirror from %q into %q: use another key, or delete it",
				r.key, n.Source, n.Copy)
		}
		r.copyExists = true
		r.m.ownsCopy = !n.Shared
		return r.continuation(ctx, n, found.Header.Revision)
	}
	if r.m.followed.Cluster != 0 {
		r.copyExists = true
		remembered := progress{identity: r.m.followed, Revision: r.m.rev.Load(), Landmark: r.m.landmark}
		return r.continuation(ctx, remembered, found.Header.Revision)
	}
	return max(r.m.begin-1, 0), nil
}

// recordError returns the error of the first access to the progress record.
func (r *run) recordError(verb string, err error) error {
	if r.m.key == "" {
		return fmt.Errorf("mirror: %s the temporary progress record %q (Progress or --progress-key sets another key): %w", verb, r.key, err)
	}
	return fmt.Errorf("mirror: %s the progress record %q: %w", verb, r.key, err)
}

// record returns the next progress record for a revision.
func (r *run) record(rev int64) string {
	r.writes++
	next := progress{identity: r.source, Revision: rev, Source: r.m.source, Copy: *r.m.copy, Run: r.id, Write: r.writes}
	if r.m.key != "" {
		next.Landmark = r.m.landmark
		next.Shared = !r.m.ownsCopy
	}
	b, err := json.Marshal(next)
	if err != nil {
		panic(err) // cannot happen with numbers and strings
	}
	return string(b)
}

// removeTimeout limits how long Run waits at its end to delete the temporary progress record. The
// next Run replaces a record that is left.
const removeTimeout = time.Second

// removeRecord deletes the temporary progress record, unless another run has replaced it. Transactions
// of this run that arrive later are refused.
func (r *run) removeRecord(ctx context.Context) {
	if r.writes == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	for {
		found, err := r.m.to.Get(ctx, r.key)
		if err != nil || len(found.Kvs) == 0 {
			return
		}
		var n progress
		if err := json.Unmarshal(found.Kvs[0].Value, &n); err != nil || n.Run != r.id {
			return
		}
		resp, err := r.m.to.Txn(ctx).If(client.ModRevision(r.key).Equal(found.Kvs[0].ModRevision)).Then(client.OpDelete(r.key)).Commit()
		if err != nil || resp.Succeeded {
			return
		}
	}
}

package revert

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/admin/browse"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/keyspace"
	"github.com/coordd/coordd/mvcc"
)

// sampleSize is the number of keys in one read for evidence of a namespace.
const sampleSize = 1000

// namespace returns the namespace of the client of keys. If a proxy may hide a part of it, the data must show that
// the proxy does not. Any key can show that, but the user may lack the permission for others than keys.
func (s *Snapshot) namespace(ctx context.Context, keys browse.HistoryKeys) (string, error) {
	limited, cancel := context.WithTimeout(ctx, keys.Timeout)
	defer cancel()
	view, err := keyspace.Of(limited, keys.Client)
	if err != nil || view.Known {
		return view.Namespace, err
	}
	all := browse.HistoryKeys{Client: keys.Client, Prefix: true, Timeout: keys.Timeout}
	for _, rev := range []int64{s.m.KV.Revision(), 0} {
		for _, part := range []browse.HistoryKeys{keys, all} {
			seen, err := sample(ctx, part, rev)
			if err != nil {
				return "", err
			}
			if confirmed, err := s.confirms(ctx, view.Namespace, seen); err != nil || confirmed {
				return view.Namespace, err
			}
		}
	}
	return "", fmt.Errorf("nothing was written: no key shows that the endpoint uses the names of the backup, and %w",
		keyspace.ErrUnknown)
}

// sample returns the first keys at a revision, without values. It returns none if they are gone or forbidden.
func sample(ctx context.Context, keys browse.HistoryKeys, rev int64) ([]*kvpb.KeyValue, error) {
	ctx, cancel := context.WithTimeout(ctx, keys.Timeout)
	defer cancel()
	key, end := keys.Range()
	resp, err := keys.Client.Get(ctx, key,
		client.WithRange(end), client.WithRev(rev), client.WithKeysOnly(), client.WithLimit(sampleSize))
	if errors.Is(err, errs.ErrCompacted) || errors.Is(err, errs.ErrFutureRev) || errors.Is(err, errs.ErrPermissionDenied) {
		return nil, nil
	}
	return resp.GetKvs(), err
}

// confirms reports whether a key that the client has seen is in the given namespace of the snapshot, and can be in no
// other. A key keeps its create revision and the end of its name, but one transaction may create it in two namespaces.
func (s *Snapshot) confirms(ctx context.Context, namespace string, seen []*kvpb.KeyValue) (bool, error) {
	if len(seen) == 0 {
		return false, nil
	}
	created := map[int64][]*kvpb.KeyValue{}
	for _, kv := range seen {
		created[kv.CreateRevision] = append(created[kv.CreateRevision], kv)
	}
	places := map[*kvpb.KeyValue][]string{}
	_, err := s.m.KV.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{KeysOnly: true, Exact: true}, func(row []byte) error {
		var stored kvpb.KeyValue
		if err := stored.UnmarshalVT(row); err != nil {
			return err
		}
		for _, kv := range created[stored.CreateRevision] {
			if place, found := bytes.CutSuffix(stored.Key, kv.Key); found {
				places[kv] = append(places[kv], string(place))
			}
		}
		return ctx.Err()
	})
	if err != nil {
		return false, fmt.Errorf("cannot read the snapshot: %w", err)
	}
	for _, found := range places {
		if len(found) == 1 && found[0] == namespace {
			return true, nil
		}
	}
	return false, nil
}

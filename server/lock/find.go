package lock

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// maxFoundBytes is the encoded size of the names at which a response of Find ends. Each call visits all leased keys, so
// small responses would make a long listing quadratic.
const maxFoundBytes = 1 << 20

// ownerPrefixes yields the prefix of the queue, which is its name and a slash, for each owner key in
// leased. There is no list of queues, so this is how they are found.
func ownerPrefixes(leased iter.Seq2[int64, string]) iter.Seq[string] {
	return func(yield func(string) bool) {
		var id []byte
		for lease, key := range leased {
			id = strconv.AppendInt(id[:0], lease, 16)
			if i := strings.LastIndexByte(key, '/') + 1; i > 0 && key[i:] == string(id) && !yield(key[:i]) {
				return
			}
		}
	}
}

// Find returns the names of the queues whose keys begin with the name in r. leased yields each lease of
// this member with each of its keys. The names are at least as new as the revision in the header.
func (s *Service) Find(
	ctx context.Context,
	r *coorddpb.ListLocksRequest,
	leased iter.Seq2[int64, string],
) (*coorddpb.ListLocksResponse, error) {
	if r.GetLimit() < 0 {
		return nil, errs.ErrLockRequest
	}
	// This read checks the permission, and waits until the member has caught up.
	count := &rpcpb.RangeRequest{
		Key:          r.GetName(),
		RangeEnd:     kvpb.PrefixEnd(r.GetName()),
		CountOnly:    true,
		Serializable: r.GetSerializable(),
	}
	if len(count.Key) == 0 {
		count.Key = []byte{0}
	}
	_, rev, err := s.read(ctx, count)
	if err != nil {
		return nil, err
	}
	prefix, from, suffixes := string(r.GetName()), string(r.GetFrom()), map[string]bool{}
	for queue := range ownerPrefixes(leased) {
		if suffix, ok := strings.CutPrefix(queue, prefix); ok && suffix >= from {
			suffixes[suffix] = true
		}
	}
	found, size := &coorddpb.FoundLocks{More: int64(len(suffixes))}, 0
	for _, suffix := range slices.Sorted(maps.Keys(suffixes)) {
		if r.GetLimit() > 0 && int64(len(found.Suffixes)) == r.GetLimit() || size >= maxFoundBytes {
			break
		}
		found.Suffixes = append(found.Suffixes, []byte(suffix))
		found.More--
		size += 1 + protowire.SizeBytes(len(suffix))
	}
	// The keys may be newer than the caller's loss of the permission.
	if err := s.store.MayRead(ctx, count.Key, count.RangeEnd); err != nil {
		return nil, err
	}
	return &coorddpb.ListLocksResponse{Header: s.header(rev), Found: found}, nil
}

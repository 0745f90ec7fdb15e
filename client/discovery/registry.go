package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/pkg/keytext"
)

// ErrFull is wrapped by the error for a member that is not one of the first members with its token.
var ErrFull = errors.New("discovery: cluster is full")

// Registration is a founding member of a new cluster, which registers with another cluster.
type Registration struct {
	// Service is a client of the other cluster.
	Service *client.Client
	// Timeout limits one request, not counting DNS.
	Timeout time.Duration
	Token   string // names the new cluster
	ID      string // identifies the member, which may register again with the same id
	Member  string // the part of the member in the list of all, in the form name=url,name=url
}

// Register registers the member and waits until all members have registered. It returns them in the form
// name=url,name=url.
func (r *Registration) Register(ctx context.Context) (string, error) {
	size, err := r.size(ctx)
	if err != nil {
		return "", err
	}
	for {
		members, revision, err := r.members(ctx)
		switch {
		case err != nil:
			return "", err
		case len(members) >= size:
			return r.list(members[:size])
		case !slices.ContainsFunc(members, r.isSelf):
			if err := r.add(ctx); err != nil {
				return "", err
			}
			continue
		}
		if err := r.await(ctx, revision+1); err != nil {
			return "", err
		}
	}
}

func (r *Registration) prefix() string { return "/_etcd/registry/" + r.Token }

func (r *Registration) key() string { return r.prefix() + "/members/" + r.ID }

func (r *Registration) isSelf(kv *kvpb.KeyValue) bool { return string(kv.Key) == r.key() }

// limit returns the context for one request.
func (r *Registration) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return dial.WithTimeoutFor(ctx, time.Now(), r.Timeout, r.Service.Endpoints()...)
}

// size returns the number of members of the new cluster.
func (r *Registration) size(ctx context.Context) (int, error) {
	ctx, cancel := r.limit(ctx)
	defer cancel()
	key := r.prefix() + "/_config/size"
	resp, err := r.Service.Get(ctx, key)
	if err != nil {
		return 0, fmt.Errorf("cannot read the size of the new cluster with the token %q: %w", r.Token, err)
	}
	if len(resp.Kvs) == 0 {
		return 0, fmt.Errorf("the discovery service has no size for the token %q: store it there, for example with coordd put %s",
			r.Token, keytext.Operands(key, "3"))
	}
	size, err := strconv.Atoi(string(resp.Kvs[0].Value))
	if err != nil || size <= 0 {
		return 0, fmt.Errorf("the discovery service has the size %q for the token %q: store the number of members in %s", resp.Kvs[0].Value, r.Token, key)
	}
	return size, nil
}

// members returns the members that have registered, in this order, and the revision.
func (r *Registration) members(ctx context.Context) ([]*kvpb.KeyValue, int64, error) {
	ctx, cancel := r.limit(ctx)
	defer cancel()
	resp, err := r.Service.Get(ctx, r.prefix()+"/members/", client.WithPrefix())
	if err != nil {
		return nil, 0, fmt.Errorf("cannot read the members from the discovery service: %w", err)
	}
	slices.SortFunc(resp.Kvs, func(a, b *kvpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
	return resp.Kvs, resp.Header.Revision, nil
}

// add registers the member, unless an earlier attempt has done it.
func (r *Registration) add(ctx context.Context) error {
	ctx, cancel := r.limit(ctx)
	defer cancel()
	if _, err := r.Service.Txn(ctx).If(client.KeyMissing(r.key())).Then(client.OpPut(r.key(), r.Member)).Commit(); err != nil {
		return fmt.Errorf("cannot register with the discovery service: %w", err)
	}
	return nil
}

// list returns the list of all members, which must include this one.
func (r *Registration) list(members []*kvpb.KeyValue) (string, error) {
	if !slices.ContainsFunc(members, r.isSelf) {
		return "", fmt.Errorf("%w: the token %q has its %d members; use a new token for another cluster, or add this member to the running one", ErrFull, r.Token, len(members))
	}
	var list []string
	for _, kv := range members {
		list = append(list, string(kv.Value))
	}
	return strings.Join(list, ","), nil
}

// await waits for a change of the registered members at a revision or later.
func (r *Registration) await(ctx context.Context, revision int64) error {
	w := r.Service.Watch(ctx, r.prefix()+"/members/", client.WithPrefix(), client.WithRev(revision))
	defer w.Close()
	if _, err := w.Next(ctx); err != nil && !errors.Is(err, errs.ErrCompacted) {
		return fmt.Errorf("cannot wait for the other members at the discovery service: %w", err)
	}
	return nil
}

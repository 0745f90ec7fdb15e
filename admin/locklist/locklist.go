// Package locklist lists locks, semaphores, elections, periodic jobs and groups of instances. The CLI, the console and
// the metrics use it, so that they show the same.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Find] and [Read] list locks, semaphores and elections with their holders and waiters. Each [Lock] is read at a
//     revision of its own. Of these functions, only Read starts goroutines, and it waits for them.
//   - [ServiceSearch] finds each [Job] and [Group], and decides which of them have a problem (services.go).
package locklist

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/pkg/fanout"
	"github.com/coordd/coordd/protocol"
)

// Source makes the call List of the service Locks. Several goroutines call it at the same time.
type Source func(context.Context, *coorddpb.ListLocksRequest) (*coorddpb.ListLocksResponse, error)

// ErrUnsupported means that the server cannot find the names of locks.
var ErrUnsupported = errors.New("the server does not list all locks: it is not coordd")

// Find returns the names of at most limit locks whose keys begin with prefix, and the number of further
// ones. A limit of 0 means all. from is nil, or the result of [After] for the last name of an earlier call.
func Find(ctx context.Context, list Source, prefix, from []byte, limit int64) (names [][]byte, more int64, err error) {
	r := &coorddpb.ListLocksRequest{Find: true, Name: prefix, Limit: limit}
	if suffix, ok := bytes.CutPrefix(from, prefix); ok {
		r.From = suffix
	} else if bytes.Compare(from, prefix) > 0 {
		return nil, 0, nil
	}
	for {
		resp, err := list(ctx, r)
		if CodeOf(err) == codes.Unimplemented {
			return nil, 0, ErrUnsupported
		}
		if err != nil {
			return nil, 0, err
		}
		for _, suffix := range resp.GetFound().GetSuffixes() {
			// The slash is missing if it belongs to a namespace. That lock is outside of the namespace.
			if name, ok := bytes.CutSuffix(slices.Concat(prefix, suffix), []byte("/")); ok {
				names = append(names, name)
			}
			r.From = slices.Concat(suffix, []byte{0})
		}
		if limit > 0 {
			r.Limit = limit - int64(len(names))
		}
		if resp.GetFound().GetMore() == 0 || limit > 0 && r.Limit <= 0 {
			return names, resp.GetFound().GetMore(), nil
		}
	}
}

// After returns the position at which [Find] continues after a name.
func After(name []byte) []byte { return slices.Concat(name, []byte("/\x00")) }

// Role is what a key of a queue stands for.
type Role string

// The roles of keys.
const (
	Holder Role = "holder"
	Waiter Role = "waiter"
	Delay  Role = "delay" // keeps a lost lock from others
	Data   Role = "data"  // has nothing to do with the lock, but blocks it
)

// RoleOf returns the role of a key that the server lists as a holder or a waiter.
func RoleOf(e *coorddpb.LockEntry, listed Role) Role {
	switch _, contends := protocol.LockName(e.Key, e.Lease); {
	case !contends:
		return Data
	case e.Guard && listed == Holder:
		return Delay
	}
	return listed
}

// Kind is the use of a queue, as its first holder shows it.
type Kind string

// The kinds of queues. An election whose leader has no value looks like a lock.
const (
	Mutex     Kind = "lock"
	Semaphore Kind = "semaphore"
	Election  Kind = "election"
)

// Lock describes a lock, a semaphore or an election. If Holding is 0 and Err is nil, it is free.
type Lock struct {
	Name             []byte
	Kind             Kind
	Limit            int64                 // maximum number of holders of a semaphore
	Holders, Waiters []*coorddpb.LockEntry // the first ones
	Holding, Waiting int64                 // the numbers of all
	Err              error                 // why this queue could not be read
}

// Options are the settings of [Read].
type Options struct {
	Entries int64 // maximum number of holders, and of waiters, of each lock; 0 for all
	Since   bool  // whether to ask when the holders got their locks
	// Progress, if set, is called with the number of locks that are read, and the total.
	Progress func(done, total int64)
}

// Read returns the locks with some names, in that order. If a queue is too large, or the user may not
// read it, only that lock has an error.
func Read(ctx context.Context, list Source, names [][]byte, o Options) ([]Lock, error) {
	read := func(ctx context.Context, name []byte) (lockResult, error) {
		resp, err := list(ctx, &coorddpb.ListLocksRequest{
			Name:       name,
			Limit:      o.Entries,
			MaxHolders: o.Entries,
			Since:      o.Since,
		})
		if code := CodeOf(err); code == codes.PermissionDenied || code == codes.ResourceExhausted {
			return lockResult{refusal: err}, nil
		}
		return lockResult{ListLocksResponse: resp}, err
	}
	locks := make([]Lock, 0, len(names))
	err := fanout.Each(ctx, names, read, func(name []byte, a lockResult) error {
		l := describe(name, a.ListLocksResponse)
		l.Err = a.refusal
		if locks = append(locks, l); o.Progress != nil {
			o.Progress(int64(len(locks)), int64(len(names)))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return locks, nil
}

// lockResult is the response about one lock, or the reason why there is none.
type lockResult struct {
	*coorddpb.ListLocksResponse
	refusal error
}

// CodeOf returns the code of an error of gRPC or of package client.
func CodeOf(err error) codes.Code {
	if code := status.Code(err); code != codes.Unknown {
		return code
	}
	return codes.Code(errs.KindOf(err))
}

// describe returns the lock in a response, which may be nil.
func describe(name []byte, r *coorddpb.ListLocksResponse) Lock {
	l := Lock{
		Name:    name,
		Kind:    Mutex,
		Holders: r.GetHolders(),
		Waiters: r.GetWaiters(),
		Holding: r.GetHolding(),
		Waiting: r.GetWaiting(),
	}
	switch {
	case len(l.Holders) == 0 || RoleOf(l.Holders[0], Holder) == Data:
	case l.Holders[0].Limit > 0:
		l.Kind = Semaphore
		l.Limit = l.Holders[0].Limit
	case len(l.Holders[0].Value) > 0:
		l.Kind = Election
	}
	return l
}

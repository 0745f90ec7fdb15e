package ctl

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/operator/locklist"
)

// roles yields holders and waiters, each with its role.
func roles(holders, waiters []*coorddpb.LockEntry) iter.Seq2[string, *coorddpb.LockEntry] {
	return func(yield func(string, *coorddpb.LockEntry) bool) {
		for i, e := range slices.Concat(holders, waiters) {
			listed := locklist.Holder
			if i >= len(holders) {
				listed = locklist.Waiter
			}
			if !yield(string(locklist.RoleOf(e, listed)), e) {
				return
			}
		}
	}
}

// unlisted returns what the listing of a lock lacks, or "".
func unlisted(l locklist.Lock) string {
	holders, waiters := l.Holding-int64(len(l.Holders)), l.Waiting-int64(len(l.Waiters))
	switch {
	case l.Err != nil:
		return "cannot be read"
	case holders > 0:
		return fmt.Sprintf("and %d more holding, %d more waiting: raise --queue-limit", holders, waiters)
	case waiters > 0:
		return fmt.Sprintf("and %d more waiting: raise --queue-limit", waiters)
	}
	return ""
}

// omitted returns the note about the locks beyond --limit.
func (l *lockListing) omitted() string {
	return fmt.Sprintf("and %d more: pass a prefix, or raise --limit", l.more)
}

// dots returns the mark after a value that is cut.
func dots(e *coorddpb.LockEntry) string {
	if e.ValueCut {
		return "…"
	}
	return ""
}

// heldSince returns the time at which a holder got the lock, or "".
func heldSince(e *coorddpb.LockEntry) string {
	if e.HeldSince.GetUnixMs() == 0 {
		return ""
	}
	return timeText(client.ChangeTime{Time: time.UnixMilli(e.HeldSince.UnixMs), Before: e.HeldSince.Before})
}

// limited returns the end of a text about a semaphore, or "" for another lock.
func limited(l locklist.Lock) string {
	if l.Limit == 0 {
		return ""
	}
	return fmt.Sprint(" limit ", l.Limit)
}

func (l *lockListing) simple(w *lines) {
	for _, lock := range l.locks {
		w.line("%s %s%s", lock.Kind, w.key(lock.Name), limited(lock))
		for role, e := range roles(lock.Holders, lock.Waiters) {
			if role == string(locklist.Data) {
				w.line("  data %s blocks the lock: move this key, or use another name for the lock", w.key(e.Key))
				continue
			}
			value := ""
			if len(e.Value) > 0 {
				value = " value " + w.key(e.Value) + dots(e)
			}
			since := heldSince(e)
			if since != "" {
				since = " since " + since
			}
			w.line("  %s lease %016x token %d ttl %s%s%s%s%s", role, e.Lease, e.FencingToken, remaining(e), sharing(e), named(e.Name), value, since)
		}
		if text := unlisted(lock); text != "" {
			w.line("  %s", text)
		}
	}
	switch {
	case l.more > 0:
		w.line("%s", l.omitted())
	case len(l.locks) > 0:
	case l.prefix == "":
		w.line("nobody holds a lock")
	default:
		w.line("nobody holds a lock that begins with %s", w.key([]byte(l.prefix)))
	}
	l.jobs.simple(w)
	l.groups.simple(w)
}

func (l *lockListing) fields(w *lines) {
	for _, lock := range l.locks {
		w.field("Lock", w.quoted(lock.Name))
		w.field("Kind", strconv.Quote(string(lock.Kind)))
		w.field("Limit", lock.Limit)
		w.field("Holding", lock.Holding)
		w.field("Waiting", lock.Waiting)
		if lock.Err != nil {
			w.field("Error", strconv.Quote(lock.Err.Error()))
		}
		for role, e := range roles(lock.Holders, lock.Waiters) {
			w.field("Role", strconv.Quote(role))
			w.field("Name", strconv.Quote(e.Name))
			w.id("Lease", uint64(e.Lease))
			w.field("FencingToken", e.FencingToken)
			w.field("GrantedTTLMillis", e.GrantedTtlMs)
			w.field("RemainingTTLMillis", e.RemainingTtlMs)
			w.field("Since", strconv.Quote(heldSince(e)))
			w.field("Shared", e.Shared)
			w.field("Value", w.quoted(e.Value))
			w.field("ValueCut", e.ValueCut)
		}
	}
	w.field("More", l.more)
	l.jobs.fields(w)
	l.groups.fields(w)
	if l.cut != "" {
		w.field("JobsCut", true)
	}
}

func (l *lockListing) table() [][]string {
	rows := [][]string{{"LOCK", "KIND", "ROLE", "NAME", "LEASE", "TOKEN", "TTL", "VALUE", "SINCE"}}
	for _, lock := range l.locks {
		name, kind := keytext.Key(lock.Name), string(lock.Kind)+limited(lock)
		for role, e := range roles(lock.Holders, lock.Waiters) {
			who := keytext.Printable(e.Name)
			if role == string(locklist.Data) {
				who = keytext.Key(e.Key)
			}
			rows = append(rows, []string{
				name, kind, role + sharing(e), who, fmt.Sprintf("%016x", e.Lease), fmt.Sprint(e.FencingToken),
				remaining(e), keytext.Printable(string(e.Value)) + dots(e), heldSince(e),
			})
		}
		if text := unlisted(lock); text != "" {
			rows = append(rows, []string{name, kind, "", text, "", "", "", "", ""})
		}
	}
	return slices.Concat(rows, l.jobs.rows(), l.groups.rows())
}

// json returns the JSON form. Its holders and waiters are those of lock list, and bytes are in base64.
func (l *lockListing) json() any {
	type lock struct {
		Name    []byte                `json:"name"`
		Kind    locklist.Kind         `json:"kind"`
		Limit   int64                 `json:"limit,omitempty"`
		Holding int64                 `json:"holding"`
		Waiting int64                 `json:"waiting"`
		Holders []*coorddpb.LockEntry `json:"holders"`
		Waiters []*coorddpb.LockEntry `json:"waiters"`
		Error   string                `json:"error,omitempty"`
	}
	form := struct {
		Locks   []lock    `json:"locks"`
		More    int64     `json:"more"`
		Jobs    jobList   `json:"jobs,omitempty"`
		JobsCut bool      `json:"jobs_cut,omitempty"`
		Groups  groupList `json:"groups,omitempty"`
	}{[]lock{}, l.more, l.jobs, l.cut != "", l.groups}
	for _, x := range l.locks {
		none := []*coorddpb.LockEntry{} // instead of null
		item := lock{x.Name, x.Kind, x.Limit, x.Holding, x.Waiting, append(none, x.Holders...), append(none, x.Waiters...), ""}
		if x.Err != nil {
			item.Error = x.Err.Error()
		}
		form.Locks = append(form.Locks, item)
	}
	return form
}

package sim

// This file says what a restore makes of leases and their keys. It shares no code with the product.

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/lease"
)

// longestSession is the longest TTL, in seconds, that makes a lease a session even if it has no lock key.
const longestSession = 600

// storedLease is a lease in a data file. left is the time that a new leader gives it.
type storedLease struct {
	lease.Details
	ttl, left int64
}

// String describes the lease.
func (l storedLease) String() string {
	if l.ttl == 0 {
		return "absent"
	}
	return fmt.Sprintf("%+v with %d s of %d s", l.Details, l.left, l.ttl)
}

// guardWord matches the words in the value of a lock key that name a lease.
var guardWord = regexp.MustCompile(` guards?=[0-9a-f]+`)

// isLockKey reports whether the last part of a key is the id of its lease, with or without leading zeros.
func isLockKey(key string, id int64) bool {
	named, err := strconv.ParseInt(path.Base(key), 16, 64)
	return err == nil && named == id
}

// keysOf returns the keys of a lease, the oldest first.
func (m stage) keysOf(id int64) []string {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(m.keys)), func(key string) bool { return m.keys[key].Lease != id })
	slices.SortStableFunc(keys, func(a, b string) int { return cmp.Compare(m.keys[a].Create, m.keys[b].Create) })
	return keys
}

// fate returns the keys of a lease that move to a new id, the oldest first, and whether the old id stays.
func (m stage) fate(id int64) (moved []string, stays bool) {
	l, keys := m.stored[id], m.keysOf(id)
	if !l.Implicit && l.ttl <= longestSession {
		return keys, false
	}
	moved = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !isLockKey(key, id) })
	return moved, len(moved) == 0 || len(moved) < len(keys)
}

// successorsIn returns the new id of each session that has one in got. It tells sessions with the same TTL, name and
// owner apart by the order of their oldest keys.
func (m stage) successorsIn(got stage) map[int64]int64 {
	age := func(state stage, keys []string) int64 {
		if len(keys) == 0 {
			return 0
		}
		return state.keys[keys[0]].Create
	}
	moved := map[int64][]string{}
	for id := range m.stored {
		if keys, _ := m.fate(id); len(keys) > 0 {
			moved[id] = keys
		}
	}
	fresh := slices.DeleteFunc(slices.Clone(got.leases), func(id int64) bool { return slices.Contains(m.leases, id) })
	slices.SortFunc(fresh, func(a, b int64) int { return cmp.Compare(age(got, got.keysOf(a)), age(got, got.keysOf(b))) })
	successors := map[int64]int64{}
	for _, id := range slices.SortedFunc(maps.Keys(moved), func(a, b int64) int { return cmp.Compare(age(m, moved[a]), age(m, moved[b])) }) {
		i := slices.IndexFunc(fresh, func(next int64) bool {
			return got.stored[next].ttl == m.stored[id].ttl && got.stored[next].Details == m.stored[id].Details
		})
		if i >= 0 {
			successors[id] = fresh[i]
			fresh = slices.Delete(fresh, i, i+1)
		}
	}
	return successors
}

// rewrite is a key of a session that is written again, with its old and its new create revision.
type rewrite struct {
	key      string
	from, to int64
}

// ended returns the state after the end of the sessions. It takes the new ids and revisions from got, since no rule
// fixes them. The rewrites are in the order of their old revisions.
func (m stage) ended(got stage) (want stage, rewrites []rewrite) {
	successors := m.successorsIn(got)
	want = stage{keys: maps.Clone(m.keys), stored: maps.Clone(m.stored), roles: m.roles}
	for _, id := range m.leases {
		moved, stays := m.fate(id)
		if !stays {
			delete(want.stored, id)
		}
		// A session that lacks a successor gets an id that cannot exist.
		next := cmp.Or(successors[id], -id)
		for _, key := range moved {
			old, l := m.keys[key], m.stored[id]
			l.left = l.ttl
			want.stored[next] = l
			delete(want.keys, key)
			key, value := renamed(key, old, next, successors)
			rev := got.keys[key].Create
			want.keys[key] = cell{Value: value, Create: rev, Mod: rev, Version: 1, Lease: next}
			rewrites = append(rewrites, rewrite{key, old.Create, rev})
		}
	}
	slices.SortFunc(rewrites, func(a, b rewrite) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to)) })
	return want, rewrites
}

// renamed returns the name and the value that a key has under the next id of its lease.
func renamed(key string, old cell, next int64, successors map[int64]int64) (name, value string) {
	if group, ok := strings.CutSuffix(key, fmt.Sprintf(".group/instances/lease-%x", old.Lease)); ok {
		return fmt.Sprintf("%s.group/instances/lease-%x", group, next), old.Value
	}
	if !isLockKey(key, old.Lease) {
		return key, old.Value
	}
	name = fmt.Sprintf("%s/%x", path.Dir(key), next)
	if !strings.HasPrefix(old.Value, lockpb.ModeMark) {
		return name, old.Value
	}
	return name, guardWord.ReplaceAllStringFunc(old.Value, func(word string) string {
		word, hex, _ := strings.Cut(word, "=")
		id, _ := strconv.ParseInt(hex, 16, 64)
		return fmt.Sprintf("%s=%x", word, cmp.Or(successors[id], id))
	})
}

// differences describes how got differs from the wanted leases, keys and roles.
func (m stage) differences(got stage) (all []string) {
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(merged(m.stored, got.stored)))) {
		if got.stored[id] != m.stored[id] {
			all = append(all, fmt.Sprintf("lease %x is %v instead of %v", id, got.stored[id], m.stored[id]))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(merged(m.keys, got.keys))) {
		if got.keys[key] != m.keys[key] {
			all = append(all, fmt.Sprintf("%s is %+v instead of %+v", key, got.keys[key], m.keys[key]))
		}
	}
	if !slices.Equal(got.roles, m.roles) {
		all = append(all, fmt.Sprintf("the roles are %v instead of %v", got.roles, m.roles))
	}
	return all
}

func merged[K comparable, V any](a, b map[K]V) map[K]V {
	both := map[K]V{}
	maps.Copy(both, a)
	maps.Copy(both, b)
	return both
}

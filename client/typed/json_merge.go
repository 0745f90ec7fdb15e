package typed

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
)

// mergeJSON returns stored with the changes that make it decode like data, the encoding of a value of type t. All else
// stays, also what t cannot hold: unknown fields, and the digits of large numbers. If that is impossible, mergeJSON
// returns an error. The result has the fields of defaults, even if their tags omit them.
//
// stored is nil, or decodes as t. defaults is nil, or an encoded value of type t.
func mergeJSON(t reflect.Type, data, stored, defaults []byte) ([]byte, error) {
	m := merger{slots: slots{}, keepZeros: defaults != nil}
	if stored == nil {
		return m.value(t, data, nil, defaults, "")
	}
	old := text(withoutMark(stored)).Clone()
	if err := old.Compact(); err != nil {
		return nil, err
	}
	if defaults != nil {
		r := reader{slots: m.slots}
		old = r.value(t, old, defaults, "")
	}
	return m.value(t, data, old, defaults, "")
}

// merger is one call of mergeJSON. Its methods take the same part of the new value, of the stored one, and of the
// defaults.
type merger struct {
	slots
	// keepZeros means that a stored field stays when it becomes zero, because another program may have a default for it.
	keepZeros bool
}

func (m merger) value(t reflect.Type, data, stored, defaults text, path string) (text, error) {
	if isNull(stored) {
		stored = nil
	}
	if stored == nil && defaults == nil {
		return data, nil
	}
	t = target(t)
	before := recode(t, stored)
	switch kind := t.Kind(); {
	case bytes.Equal(before, data):
		return stored, nil
	case isNull(data):
	case isOpaque(t):
		if lost := lostBetween(stored, before, path); lost != "" {
			return nil, refusal("%v encodes or decodes itself, so a change would lose %s", t, lost)
		}
	case data.Kind() == '{' && (kind == reflect.Struct || kind == reflect.Map || kind == reflect.Interface):
		return m.object(t, data, stored, before, defaults, path)
	case data.Kind() == '[':
		return m.array(t, data, stored, path)
	}
	return data, nil
}

// versions are the values of one slot. Each may be missing.
type versions struct {
	now, stored, initial text
	unchanged            bool // the slot is encoded as before the update, or is omitted as before
	held                 bool // the slot was encoded before the update
}

// object merges a struct or a map. before is the encoding of stored after it was decoded, or nil if it has none.
func (m merger) object(t reflect.Type, data, stored, before, defaults text, path string) (text, error) {
	now, old, was, initial := m.split(t, data), m.split(t, stored), m.split(t, before), m.fieldsIn(t, defaults)
	if err := now.checkUnique(path); err != nil {
		return nil, fmt.Errorf("%w: remove it from the embedded map", err)
	}
	if err := old.checkUnique(path); err != nil {
		return nil, fmt.Errorf("%w in the stored value: replace the whole value with Put", err)
	}
	var result object
	done := map[string]bool{}
	for _, p := range slices.Concat(now.members, old.members, initial.members) {
		if done[p.id] {
			continue
		}
		done[p.id] = true
		v := versions{
			now:       now.get(p),
			stored:    old.get(p),
			initial:   initial.get(p),
			unchanged: before != nil && bytes.Equal(now.get(p), was.get(p)),
			held:      was.get(p) != nil,
		}
		if p.role == entry && v.stored != nil {
			p.spelled = old.byID[p.id].spelled
		}
		var err error
		if p.value, err = m.slot(p.slot, v, below(path, p.name)); err != nil {
			return nil, err
		}
		if p.value != nil {
			result.add(p)
		}
	}
	return result.text(), nil
}

// slot returns the value to store for a slot, or nil to leave it out.
func (m merger) slot(s slot, v versions, path string) (text, error) {
	switch {
	case s.role == unknown:
		return v.stored, nil
	case v.now != nil && v.unchanged && v.stored != nil:
		return v.stored, nil
	case v.now != nil:
		return m.value(s.typ, v.now, v.stored, v.initial, path)
	case s.role == field:
		return m.omitted(s, v, path)
	case v.held: // the program has deleted the entry
		return nil, nil
	}
	// The map writes this key in another spelling, such as 1 for 01.
	if lost := m.lost(s.typ, v.stored, path); lost != "" {
		return nil, refusal("a key that its type spells in another way would lose %s", lost)
	}
	return nil, nil
}

// omitted is slot for a field that the new value omits.
func (m merger) omitted(s slot, v versions, path string) (text, error) {
	if v.unchanged && v.stored != nil && !s.optional {
		return v.stored, nil
	}
	zero := s.zero()
	if zero == nil && v.initial != nil {
		return nil, fmt.Errorf("the empty field %q has no encoding, so it would get its default: set it", path)
	}
	if zero == nil {
		return nil, nil
	}
	value, err := m.value(s.typ, zero, v.stored, v.initial, path)
	if err != nil || v.initial != nil || m.keepZeros && !s.optional {
		return value, err
	}
	switch lost := m.lost(s.typ, value, path); {
	case lost == "":
		return nil, nil
	case s.optional && !v.unchanged:
		// The program may have set the embedded pointer to nil, which a stored field would undo.
		return nil, refusal("an empty field of an embedded pointer would lose %s", lost)
	}
	return value, nil
}

// array merges a slice or an array. It identifies the elements by what their type holds, because they may have moved.
func (m merger) array(t reflect.Type, data, stored text, path string) (text, error) {
	element, now, old := elementType(t), elementsOf(data), elementsOf(stored)
	if lost := overflow(t, old, path); lost != "" {
		return nil, refusal("a change would lose %s", lost)
	}
	var ids []string
	alike := map[string][]text{}
	for _, e := range old {
		id := string(recode(element, e))
		if alike[id] == nil {
			ids = append(ids, id)
		}
		alike[id] = append(alike[id], e)
	}
	kept, added := map[string]int{}, false
	for i, e := range now {
		if id := string(e); kept[id] < len(alike[id]) {
			now[i] = alike[id][kept[id]]
			kept[id]++
		} else {
			added = true
		}
	}
	for _, id := range ids {
		if err := m.checkRemoved(element, alike[id], kept[id], added, path+"[]"); err != nil {
			return nil, err
		}
	}
	return array(now), nil
}

// checkRemoved returns an error if an array may lose something that the program has not removed. alike are stored
// elements that decode to the same value, of which a number are kept. added means that the array has new elements.
func (m merger) checkRemoved(element reflect.Type, alike []text, kept int, added bool, path string) error {
	differs := func(e text) bool { return !bytes.Equal(e, alike[0]) }
	ambiguous := kept > 0 && slices.ContainsFunc(alike, differs)
	if kept == len(alike) || !added && !ambiguous {
		return nil
	}
	for _, e := range alike {
		switch lost := m.lost(element, e, path); {
		case lost == "":
		case added:
			return refusal("a changed element would lose %s", lost)
		default:
			return refusal("a removed element differs from a remaining one only in what its type lacks, such as %s", lost)
		}
	}
	return nil
}

// refusal returns the error for a change that would lose something.
func refusal(format string, args ...any) error {
	return fmt.Errorf(format+": use a type that holds it, or replace the whole value with Put", args...)
}

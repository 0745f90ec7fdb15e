package fields

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// Write encodes the value that pointer points to. The result has the fields of defaults and old even
// if their tags omit them, and the unknown fields of old. Both are nil, or were accepted by [Read].
func Write(pointer any, defaults, old []byte) ([]byte, error) {
	data, err := json.Marshal(pointer)
	if err != nil {
		return nil, err
	}
	return write(reflect.TypeOf(pointer), data, defaults, bytes.TrimSpace(withoutMark(old)), "")
}

// write completes data, the encoding of a value of type t.
func write(t reflect.Type, data, defaults, old text, path string) (text, error) {
	if isNull(old) {
		old = nil
	}
	if isNull(data) || defaults == nil && old == nil {
		return data, nil
	}
	// An unchanged value keeps its text, with all that decoding loses, such as digits in a float64.
	t = target(t)
	hasDefaults := defaults != nil && t.Kind() == reflect.Struct && !Opaque(t)
	if !hasDefaults && bytes.Equal(recode(t, old), data) {
		return old, nil
	}
	switch kind := t.Kind(); {
	case Opaque(t):
	case kind == reflect.Struct:
		return writeStruct(t, data, defaults, old, path)
	case kind == reflect.Map:
		return writeMap(t.Elem(), data, old, path)
	case kind == reflect.Slice || kind == reflect.Array:
		return writeSlice(t.Elem(), data, old, path)
	case kind == reflect.Interface && data[0] == '{':
		return writeMap(t, data, old, path)
	case kind == reflect.Interface:
		return writeSlice(t, data, old, path)
	}
	return data, nil
}

// recode returns the encoding of the value that data decodes to, or nil after an error.
func recode(t reflect.Type, data text) text {
	v := reflect.New(t).Interface()
	if Unmarshal(data, v) != nil {
		return nil
	}
	data, _ = json.Marshal(v) // nil after an error
	return data
}

func writeStruct(t reflect.Type, data, defaults, old text, path string) (_ text, err error) {
	known, rest := fieldsOf(t)
	now, _ := objectOf(data, known)
	if len(now.repeated) > 0 {
		return nil, fmt.Errorf("the field %q occurs twice: remove it from the embedded map", below(path, now.repeated[0]))
	}
	initial, _ := objectOf(defaults, known)
	before, _ := objectOf(old, known)
	for _, f := range known {
		value := now.values[f.name]
		if value == nil && (initial.values[f.name] != nil || before.values[f.name] != nil && !f.optional) {
			value = f.omitted()
		}
		if value == nil && initial.values[f.name] != nil {
			return nil, fmt.Errorf("the empty field %q has no encoding, so it would get its default: set it", below(path, f.name))
		}
		if value == nil {
			continue
		}
		value, err = write(f.typ, value, initial.values[f.name], before.values[f.name], below(path, f.name))
		if err != nil {
			return nil, err
		}
		now.set(f.name, value)
	}
	for _, name := range before.names {
		switch _, ok := find(known, name); {
		case ok:
		case rest == nil:
			now.set(name, before.values[name])
		case now.values[name] != nil: // otherwise the program has deleted it
			value, err := write(rest, now.values[name], nil, before.values[name], below(path, name))
			if err != nil {
				return nil, err
			}
			now.set(name, value)
		}
	}
	return now.text(), nil
}

func writeMap(element reflect.Type, data, old text, path string) (text, error) {
	now, _ := objectOf(data, nil)
	before, _ := objectOf(old, nil)
	for _, name := range now.names {
		value, err := write(element, now.values[name], nil, before.values[name], below(path, name))
		if err != nil {
			return nil, err
		}
		now.set(name, value)
	}
	return now.text(), nil
}

// writeSlice identifies the elements by their known fields, because their positions may change.
func writeSlice(element reflect.Type, data, old text, path string) (text, error) {
	now := elementsOf(data)
	if now == nil {
		return data, nil
	}
	unused := map[string][]text{}
	for _, e := range elementsOf(old) {
		id := string(recode(element, e))
		unused[id] = append(unused[id], e)
	}
	stored, added := maps.Clone(unused), false
	for i, e := range now {
		if same := unused[string(e)]; len(same) > 0 {
			now[i], unused[string(e)] = same[0], same[1:]
		} else {
			added = true
		}
	}
	var removed reader
	for id, same := range unused {
		if 0 < len(same) && len(same) < len(stored[id]) {
			if err := checkAlike(element, stored[id], path); err != nil {
				return nil, err
			}
		}
		for _, e := range same {
			removed.value(element, e, nil, path+"[]")
		}
	}
	if added && len(removed.unknown) > 0 {
		return nil, fmt.Errorf("a changed element would lose the unknown field %q: "+
			"use a version of the program that has this field, or remove the element first", removed.unknown[0])
	}
	return json.Marshal(now)
}

// checkAlike returns an error if elements with the same known fields may differ in unknown ones.
// Then it is not known which of them an update has removed.
func checkAlike(element reflect.Type, same []text, path string) error {
	var r reader
	for _, e := range same {
		r.value(element, e, nil, path+"[]")
	}
	differs := func(e text) bool { return !bytes.Equal(e, same[0]) }
	if len(r.unknown) == 0 || !slices.ContainsFunc(same, differs) {
		return nil
	}
	return fmt.Errorf("a removed element differs from a remaining one only in unknown fields such as %q: "+
		"use a version of the program that has this field", r.unknown[0])
}

// omitted returns the encoding of the zero value of f, or nil if it has none that decodes.
func (f field) omitted() text {
	var tag reflect.StructTag
	if f.quoted {
		tag = `json:",string"`
	}
	holder := reflect.StructOf([]reflect.StructField{{Name: "F", Type: f.typ, Tag: tag}})
	zero := recode(holder, text("{}"))
	o, _ := objectOf(recode(holder, zero), nil)
	return o.values["F"]
}

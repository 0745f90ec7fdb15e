// Package fields compares JSON with the fields of a Go type. [Read] adds defaults and finds unknown
// fields. [Write] encodes a value so that no default replaces a zero, and keeps unknown fields.
// [Unmarshal] decodes JSON as people save it.
//
// They rearrange pieces of JSON text, and leave the conversion of values to encoding/json. So
// numbers keep their digits, and no two results share a map or a slice. The package has no state.
package fields

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"unicode"
)

// field is a field of a struct, as encoding/json names it.
type field struct {
	name   string
	index  []int
	typ    reflect.Type
	tagged bool // the name is from a tag
	quoted bool // the tag has the option string
	// optional means that an embedded pointer promotes the field. Storing it would set that pointer.
	optional bool
}

// fieldsOf returns the fields of a struct, including those that embedded structs promote.
func fieldsOf(t reflect.Type) []field {
	all := candidates(t, nil, nil)
	return slices.DeleteFunc(slices.Clone(all), func(f field) bool {
		return slices.ContainsFunc(all, f.hiddenBy)
	})
}

// hiddenBy reports whether g takes the name of f, or makes it ambiguous.
func (f field) hiddenBy(g field) bool {
	if f.name != g.name || slices.Equal(f.index, g.index) {
		return false
	}
	return len(g.index) < len(f.index) || len(g.index) == len(f.index) && (g.tagged || !f.tagged)
}

// asNumber has the plain types that encode like durations.
var asNumber = map[reflect.Type]reflect.Type{
	durationType:                    reflect.TypeFor[int64](),
	reflect.PointerTo(durationType): reflect.TypeFor[*int64](),
}

// candidates returns the fields of t, including hidden ones. The structs in outer embed t at index.
func candidates(t reflect.Type, index []int, outer []reflect.Type) (all []field) {
	if slices.Contains(outer, t) {
		return nil
	}
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		embedded := f.Anonymous && target(f.Type).Kind() == reflect.Struct
		if tag == "-" || !f.IsExported() && !embedded {
			continue
		}
		parts, at := strings.Split(tag, ","), slices.Concat(index, f.Index)
		name := parts[0]
		if strings.ContainsFunc(name, invalidInTag) {
			name = ""
		}
		if embedded && name == "" {
			for _, inner := range candidates(target(f.Type), at, append(outer, t)) {
				inner.optional = inner.optional || f.Type.Kind() == reflect.Pointer
				all = append(all, inner)
			}
		} else {
			quoted := slices.Contains(parts[1:], "string")
			if quoted { // the string of such a duration has nanoseconds
				f.Type = cmp.Or(asNumber[f.Type], f.Type)
			}
			all = append(all, field{
				name:   cmp.Or(name, f.Name),
				index:  at,
				typ:    f.Type,
				tagged: name != "",
				quoted: quoted,
			})
		}
	}
	return all
}

// invalidInTag reports whether encoding/json ignores a name with the character r.
func invalidInTag(r rune) bool {
	if r < ' ' || r > '~' {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r)
	}
	return strings.ContainsRune("\"'`\\", r)
}

// find returns the field that a stored name sets. An exact match precedes one in another case.
func find(all []field, name string) (field, bool) {
	i := slices.IndexFunc(all, func(f field) bool { return f.name == name })
	if i < 0 {
		i = slices.IndexFunc(all, func(f field) bool { return strings.EqualFold(f.name, name) })
	}
	if i < 0 {
		return field{}, false
	}
	return all[i], true
}

// target returns t without pointers.
func target(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// Opaque reports whether a type encodes or decodes itself, so that its fields are not known.
func Opaque(t reflect.Type) bool {
	switch reflect.Zero(reflect.PointerTo(target(t))).Interface().(type) {
	case json.Marshaler, json.Unmarshaler, encoding.TextMarshaler, encoding.TextUnmarshaler:
		return true
	}
	return false
}

// nullable reports whether null can be the encoding of a value of type t.
func nullable(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice:
		return true
	}
	return Opaque(t)
}

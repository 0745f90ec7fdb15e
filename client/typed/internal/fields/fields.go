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
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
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
	exact  bool // the tag has the option case:strict
	rest   bool // the field takes all other names. It has no name, and typ is the type of their values.
	// optional means that an embedded pointer promotes the field. Storing it would set that pointer.
	optional bool
}

// fieldsOf returns the fields of a struct, including those that embedded structs promote. If the struct takes all
// other names, too, rest is the type of their values.
func fieldsOf(t reflect.Type) (known []field, rest reflect.Type) {
	all := candidates(t)
	for _, f := range all {
		switch {
		case slices.ContainsFunc(all, f.hiddenBy):
		case f.rest:
			rest = f.typ
		default:
			known = append(known, f)
		}
	}
	return known, rest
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

// embedding is a struct within another one that promotes its fields.
type embedding struct {
	typ      reflect.Type
	index    []int
	optional bool // the path to it has a pointer
}

// candidates returns the fields of root in the order of their declaration, including hidden ones. Like encoding/json,
// it searches level by level, and follows the embedded structs of a type only where it first meets that type.
func candidates(root reflect.Type) (all []field) {
	seen := map[reflect.Type]bool{}
	for queue := []embedding{{typ: root}}; len(queue) > 0; queue = queue[1:] {
		next := queue[0]
		own, embedded := next.declared()
		all = append(all, own...)
		if !seen[next.typ] {
			seen[next.typ] = true
			queue = append(queue, embedded...)
		}
	}
	slices.SortFunc(all, func(f, g field) int { return slices.Compare(f.index, g.index) })
	return all
}

// declared returns the fields of e itself, and the structs that it embeds.
func (e embedding) declared() (own []field, embedded []embedding) {
	for f := range e.typ.Fields() {
		tag := f.Tag.Get("json")
		isStruct := target(f.Type).Kind() == reflect.Struct
		if tag == "-" || !f.IsExported() && !(f.Anonymous && isStruct) {
			continue
		}
		parts, at := strings.Split(tag, ","), slices.Concat(e.index, f.Index)
		name, options := nameIn(parts[0]), parts[1:]
		embed := name == "" && slices.Contains(options, "embed")
		if isStruct && (embed || f.Anonymous && name == "") {
			optional := e.optional || f.Type.Kind() == reflect.Pointer
			embedded = append(embedded, embedding{typ: target(f.Type), index: at, optional: optional})
		} else if rest := restType(f.Type); embed && rest != nil {
			own = append(own, field{index: at, typ: rest, rest: true})
		} else {
			quoted := slices.Contains(options, "string")
			if quoted { // the string of such a duration has nanoseconds
				f.Type = cmp.Or(asNumber[f.Type], f.Type)
			}
			own = append(own, field{
				name:     cmp.Or(name, f.Name),
				index:    at,
				typ:      f.Type,
				tagged:   name != "",
				quoted:   quoted,
				exact:    slices.Contains(options, "case:strict"),
				optional: e.optional,
			})
		}
	}
	return own, embedded
}

// restType returns the type of the values that a field of type t takes with the option embed, or nil if it takes none.
func restType(t reflect.Type) reflect.Type {
	switch t = target(t); {
	case t == reflect.TypeFor[jsontext.Value]():
		return t
	case t.Kind() == reflect.Map && t.Key().Kind() == reflect.String && !Opaque(t.Key()):
		return t.Elem()
	}
	return nil
}

// nameIn returns the name that encoding/json reads from the first part of a tag. If that part has a quote or a
// backslash, only an identifier at its start counts.
func nameIn(part string) string {
	if !strings.ContainsAny(part, "\"'`\\") {
		return part
	}
	for i, r := range part {
		if r != '_' && !unicode.IsLetter(r) && (i == 0 || !unicode.IsNumber(r)) {
			return part[:i]
		}
	}
	return part
}

// find returns the field that a stored name sets. An exact match precedes those in another case, of which the least
// deeply embedded one counts.
func find(all []field, name string) (found field, ok bool) {
	if i := slices.IndexFunc(all, func(f field) bool { return f.name == name }); i >= 0 {
		return all[i], true
	}
	for _, f := range all {
		if !f.exact && strings.EqualFold(f.name, name) && (!ok || len(f.index) < len(found.index)) {
			found, ok = f, true
		}
	}
	return found, ok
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
	case json.Marshaler, json.Unmarshaler, jsonv2.MarshalerTo, jsonv2.UnmarshalerFrom,
		encoding.TextMarshaler, encoding.TextAppender, encoding.TextUnmarshaler:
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

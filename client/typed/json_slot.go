package typed

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// role is the use that a type has for a name in an object.
type role int

const (
	unknown role = iota
	field        // of a struct
	entry        // of a map, which a struct may embed
)

// slot is the place in a Go value that a name sets.
type slot struct {
	role role
	id   string       // equal for all spellings of a field
	typ  reflect.Type // nil for an unknown name
	// quoted means that the tag has the option string.
	quoted bool
	// optional means that an embedded pointer promotes the field. Storing the field would set that pointer.
	optional bool
}

// slots has the answers of json for one document.
type slots map[question]slot

type question struct {
	in   reflect.Type
	name string
}

// of returns the slot of a name in a struct, a map or an interface.
func (s slots) of(t reflect.Type, name string) slot {
	if t.Kind() != reflect.Struct {
		return slot{role: entry, id: "=" + name, typ: elementType(t)}
	}
	answer, ok := s[question{t, name}]
	if !ok {
		answer = ask(t, name)
		s[question{t, name}] = answer
	}
	return answer
}

// ask lets json decode a name into an empty struct, and sees where the value would go.
func ask(t reflect.Type, name string) slot {
	quoted, _ := json.Marshal(name) // every string encodes
	probe := fmt.Appendf(nil, "{%s:true}", quoted)
	folded := strings.ToLower(strings.ToUpper(name))
	root := reflect.New(t)
	to, err := destination(probe, root.Interface())
	switch {
	case errors.Is(err, errUnexported):
		// The error for a value of the wrong kind names the type.
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](json.Unmarshal(probe, root.Interface())); ok {
			return slot{role: field, id: "." + folded, typ: wrong.Type}
		}
		return slot{role: unknown, id: "=" + name}
	case err != nil:
		return slot{role: unknown, id: "=" + name}
	case !to.IsValid():
		return slot{role: entry, id: "=" + name, typ: reflect.TypeFor[jsontext.Value]()}
	}
	s, found := locate(root.Elem(), to)
	if !found {
		return slot{role: entry, id: "=" + name, typ: to.Type().Elem()}
	}
	// Fields without a size have the same address.
	s.id += folded
	return s
}

// errUnexported is the error for a name that sets an embedded struct of an unexported type.
var errUnexported = errors.New("reflection cannot pass the field to a function")

// destination returns a pointer to the variable that the only name in probe sets. It returns none if the name goes into
// an embedded jsontext.Value, and an error if the name is unknown. It calls no methods of the program.
func destination(probe text, root any) (pointer reflect.Value, err error) {
	// Package json panics if it has to pass an unexported field to observe.
	defer func() {
		if recover() != nil {
			err = errUnexported
		}
	}()
	observe := jsonv2.UnmarshalFromFunc(func(d *jsontext.Decoder, p any) error {
		if d.StackDepth() == 0 {
			return errors.ErrUnsupported // json decodes the root itself
		}
		pointer = reflect.ValueOf(p)
		return d.SkipValue()
	})
	err = jsonv2.Unmarshal(probe, root,
		json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true), jsonv2.WithUnmarshalers(observe))
	return pointer, err
}

// locate returns the field that a pointer points to, in a struct or in one that it embeds.
func locate(in, pointer reflect.Value) (_ slot, found bool) {
	for f, v := range in.Fields() {
		if f.Type == pointer.Type().Elem() && v.Addr().Pointer() == pointer.Pointer() {
			options := strings.Split(f.Tag.Get("json"), ",")[1:]
			return slot{role: field, id: fmt.Sprint(f.Index), typ: f.Type, quoted: slices.Contains(options, "string")}, true
		}
		if inner := reflect.Indirect(v); inner.Kind() == reflect.Struct {
			if s, found := locate(inner, pointer); found {
				s.id = fmt.Sprint(f.Index) + s.id
				s.optional = s.optional || v.Kind() == reflect.Pointer
				return s, true
			}
		}
	}
	return slot{}, false
}

// zero returns the encoding of the zero value of a field, or nil if it has none that decodes.
func (s slot) zero() text {
	var tag reflect.StructTag
	if s.quoted {
		tag = `json:",string"`
	}
	holder := reflect.StructOf([]reflect.StructField{{Name: "F", Type: s.typ, Tag: tag}})
	var encoded struct{ F text }
	if json.Unmarshal(recode(holder, recode(holder, text("{}"))), &encoded) != nil {
		return nil
	}
	return encoded.F
}

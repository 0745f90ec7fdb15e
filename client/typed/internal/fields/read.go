package fields

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// Read returns stored with the fields of defaults that it lacks, and the paths of the fields that t
// lacks. defaults is nil, or an encoded value of type t. Read refuses a repeated name, and null in
// place of the whole value, unless t is a type such as a map or a slice. The result has no byte
// order mark, and its durations are numbers.
func Read(t reflect.Type, stored, defaults []byte) (complete []byte, unknown []string, err error) {
	var data text
	if err := Unmarshal(stored, &data); err != nil {
		return nil, nil, err
	}
	if isNull(data) && !nullable(target(t)) {
		return nil, nil, errors.New("the value is null")
	}
	var r reader
	data = r.value(t, data, defaults, "")
	return data, r.unknown, r.err
}

// reader collects the findings of Read. It leaves values of a wrong type to encoding/json.
type reader struct {
	unknown []string
	err     error
}

// value returns data with its defaults.
func (r *reader) value(t reflect.Type, data, defaults text, path string) text {
	if data == nil || defaults != nil && isNull(data) && !nullable(t) {
		return defaults
	}
	if t = target(t); Opaque(t) {
		return data
	}
	if t == durationType && data[0] == '"' {
		return r.duration(data, path)
	}
	switch t.Kind() {
	case reflect.Struct:
		return r.structure(t, data, defaults, path)
	case reflect.Map:
		o, ok := r.object(data, nil, path)
		for _, name := range o.names {
			o.set(name, r.value(t.Elem(), o.values[name], nil, below(path, name)))
		}
		if ok {
			return o.text()
		}
	case reflect.Slice, reflect.Array:
		var elements [][]byte
		for i, element := range elementsOf(data) {
			elements = append(elements, r.value(t.Elem(), element, nil, fmt.Sprintf("%s[%d]", path, i)))
		}
		if elements != nil { // json.Marshal would change the text of the elements
			return fmt.Appendf(nil, "[%s]", bytes.Join(elements, []byte(",")))
		}
	}
	return data
}

// duration converts a string such as "5s" to nanoseconds.
func (r *reader) duration(data text, path string) text {
	var s string
	_ = json.Unmarshal(data, &s) // data is a valid string
	d, err := time.ParseDuration(strings.TrimSpace(s))
	if err != nil {
		r.err = fmt.Errorf(`%.40q in %q is not a duration such as "250ms", "5s" or "1h30m"`, s, cmp.Or(path, "."))
	}
	return strconv.AppendInt(nil, int64(d), 10)
}

func (r *reader) structure(t reflect.Type, data, defaults text, path string) text {
	known, rest := fieldsOf(t)
	o, ok := r.object(data, known, path)
	if !ok {
		return data
	}
	for _, name := range o.names {
		switch _, ok := find(known, name); {
		case ok:
		case rest != nil:
			o.set(name, r.value(rest, o.values[name], nil, below(path, name)))
		default:
			r.unknown = append(r.unknown, below(path, name))
		}
	}
	initial, _ := objectOf(defaults, known)
	for _, f := range known {
		if v := r.value(f.typ, o.values[f.name], initial.values[f.name], below(path, f.name)); v != nil {
			o.set(f.name, v)
		}
	}
	return o.text()
}

// object is like objectOf, and records a repeated name as an error.
func (r *reader) object(data text, known []field, path string) (*object, bool) {
	o, ok := objectOf(data, known)
	if len(o.repeated) > 0 {
		r.err = fmt.Errorf("the field %q occurs twice", below(path, o.repeated[0]))
	}
	return o, ok
}

// below returns the path of a field.
func below(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }
